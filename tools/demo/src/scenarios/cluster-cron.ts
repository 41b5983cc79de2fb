import { sql } from 'kysely';
import { setTimeout } from 'node:timers/promises';
import type { JobRun } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { Cluster } from '../harness/cluster.js';
import { settings } from '../instance/lock.options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

/** In ms. */
const TICK = 1_000;
const TICKS = 3;

export const clusterCron: Play = {
  name: 'cluster-cron',
  title: 'Cluster cron: a job every second, in an application of three instances',
  why: '@Cron knows only its own process. With three instances, the report is sent three times per tick.',
  lesson:
    '@Cron runs in every instance. @OnOneInstance starts each tick on exactly one of them. @WithoutOverlapping skips the ticks during a slow run.',
  protections: [
    { name: 'plain', title: '@Cron', faultExpected: true },
    { name: 'one-instance', title: '… @OnOneInstance', faultExpected: false },
    { name: 'without-overlapping', title: '… @WithoutOverlapping', faultExpected: false },
    { name: 'owner-killed', title: 'last runner killed', faultExpected: false },
    { name: 'owner-paused', title: 'last runner paused', faultExpected: false },
    { name: 'owner-stopped', title: 'last runner stopped', faultExpected: false },
  ],
  fault: 'extra or missed runs',
  settings: settings(),
  figures: [
    { name: 'ticks', title: 'ticks' },
    { name: 'runs', title: 'runs' },
    { name: 'atOnce', title: 'at once' },
    { name: 'missed', title: 'missed' },
  ],

  async play(run, protection) {
    const takeAway = TAKE_AWAY[protection];
    const job = JOBS[protection] ?? 'report';
    // What the page shows while the run goes on is what the table has at its end.
    const period: Period = { from: Date.now(), until: Infinity };
    run.watch({
      locks: job === 'import' ? [job] : [],
      data: async () => ({ runs: (await jobRuns(run, job, period)).length }),
    });
    return takeAway ? disturbedTicks(run, job, period, takeAway) : regularTicks(run, job, period);
  },
};

/** The job behind each protection. All others observe the report. */
const JOBS: Readonly<Record<string, string>> = { plain: 'plain', 'without-overlapping': 'import' };

/** Whether a log line names one of the jobs or their claims. */
export const isAboutJobs = (text: string): boolean => /"(import|report(:tick:\d+)?)"/.test(text);

type TakeAway = (cluster: Cluster, owner: string) => unknown;

// A new instance starts for one that has ended, as an orchestrator would do it.
const TAKE_AWAY: Readonly<Record<string, TakeAway>> = {
  'owner-killed': (cluster, owner) => cluster.kill(owner).then(() => cluster.start()),
  'owner-paused': (cluster, owner) => cluster.pause(owner),
  'owner-stopped': (cluster, owner) => cluster.stop(owner).then(() => cluster.start()),
};

/** The ticks that were looked at last, by the cluster that ran them. */
const lastTicks = new WeakMap<Cluster, Period>();

/** Looks at some ticks. All jobs go on side by side, so that a job whose turn comes right after another one is looked at over the same ticks. */
async function regularTicks(run: Run, job: string, period: Period): Promise<Outcome> {
  const last = lastTicks.get(run.cluster);
  if (last !== undefined && Date.now() - last.until < TICK) {
    Object.assign(period, last);
  } else {
    const { started } = await nextRun(run, job);
    period.from = tickOf(started);
    period.until = period.from + TICKS * TICK;
    await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
    lastTicks.set(run.cluster, period);
  }
  const runs = await jobRuns(run, job, period);
  // The import skips ticks on purpose.
  if (job !== 'import') return oneRunPerTick(runs, period);
  const atOnce = mostAtOnce(runs);
  return { figures: { ticks: TICKS, runs: runs.length, atOnce }, faults: atOnce - 1 };
}

/** Takes out the instance that ran the last tick, and observes the following ticks. */
async function disturbedTicks(run: Run, job: string, period: Period, takeAway: TakeAway): Promise<Outcome> {
  const { instance: owner, started } = await nextRun(run, job);
  period.from = tickOf(started);
  run.step(`${owner} ran the last tick and is taken out`);
  // The run has ended by then. A process that is paused during a write would keep an SQLite file locked.
  await setTimeout(TICK / 5, undefined, { signal: run.signal });
  const going = takeAway(run.cluster, owner);
  const next = await nextRun(run, job, owner);
  run.step(`${next.instance} runs the next tick`);
  await going;
  if (run.cluster.instances.some(({ name }) => name === owner)) {
    run.step(`${owner} wakes up`);
    run.cluster.resume(owner);
    await setTimeout(TICK, undefined, { signal: run.signal });
  }
  period.until = tickOf(Date.now()) + TICK;
  await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
  return oneRunPerTick(await jobRuns(run, job, period), period);
}

/** Waits for a run that begins from now on. @param but an instance whose runs do not count */
async function nextRun(run: Run, job: string, but?: string): Promise<JobRun> {
  const now = Date.now();
  for (;;) {
    const found = (await jobRuns(run, job, { from: now, until: Infinity })).find(({ instance }) => instance !== but);
    if (found) return found;
    await setTimeout(20, undefined, { signal: run.signal });
  }
}

/** In ms of the wall clock; `until` is not in it any more. */
interface Period {
  from: number;
  until: number;
}

/** The runs that have begun in a period. */
async function jobRuns({ db }: Run, job: string, { from, until }: Period): Promise<readonly JobRun[]> {
  const { rows } = await sql<JobRun>`SELECT instance, started, ended FROM job_run
    WHERE job = ${job} AND started >= ${from} ORDER BY started`.execute(db);
  return rows.filter(({ started }) => started < until);
}

function tickOf(time: number): number {
  return time - (time % TICK);
}

/** Counts each tick without a run, and each further run of a tick, as a fault. */
export function oneRunPerTick(runs: readonly JobRun[], { from, until }: Period): Outcome {
  const ticks = (until - from) / TICK;
  const served = new Set(runs.map(({ started }) => tickOf(started))).size;
  const missed = ticks - served;
  return {
    figures: { ticks, runs: runs.length, atOnce: mostAtOnce(runs), missed },
    faults: missed + runs.length - served,
  };
}

/** How many runs went on at the same time, at the most. */
function mostAtOnce(runs: readonly JobRun[]): number {
  const during = (moment: number): number =>
    runs.filter(({ started, ended }) => started <= moment && (ended ?? Infinity) > moment).length;
  return Math.max(0, ...runs.map(({ started }) => during(started)));
}
