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
    '@Cron runs in every instance. @OnOneInstance assigns the job to one of them, with failover. @WithoutOverlapping skips the ticks during a slow run.',
  protections: [
    { name: 'plain', title: '@Cron', faultExpected: true },
    { name: 'one-instance', title: '… @OnOneInstance', faultExpected: false },
    { name: 'without-overlapping', title: '… @WithoutOverlapping', faultExpected: false },
    { name: 'owner-killed', title: 'owner of the job killed', faultExpected: false },
    { name: 'owner-paused', title: 'owner of the job paused', faultExpected: false },
    { name: 'owner-stopped', title: 'owner of the job stopped', faultExpected: false },
  ],
  fault: 'extra runs',
  settings: settings(),
  figures: [
    { name: 'ticks', title: 'ticks' },
    { name: 'runs', title: 'runs' },
    { name: 'atOnce', title: 'at once' },
    { name: 'handOver', title: 'hand-over', unit: 's' },
  ],

  async play(run, protection) {
    const takeAway = TAKE_AWAY[protection];
    const job = JOBS[protection] ?? 'report';
    // What the page shows while the run goes on is what the table has at its end.
    const period: Period = { from: Date.now(), until: Infinity };
    run.watch({
      locks: LOCKS[job] ?? [],
      data: async () => ({ runs: (await jobRuns(run, job, period)).length }),
    });
    return takeAway ? handOver(run, job, period, takeAway) : regularTicks(run, job, period);
  },
};

/** The job behind each protection. All others observe the report. */
const JOBS: Readonly<Record<string, string>> = { plain: 'plain', 'without-overlapping': 'import' };

const LOCKS: Readonly<Record<string, readonly string[]>> = {
  report: ['report:owner'],
  import: ['import'],
};

/** Whether a text names a lock of the jobs. */
export const isAboutJobs = (text: string): boolean =>
  Object.values(LOCKS).some((keys) => keys.some((key) => text.includes(`"${key}"`)));

type TakeAway = (cluster: Cluster, owner: string) => Promise<unknown>;

// A new instance starts for one that has ended, as an orchestrator would do it.
const TAKE_AWAY: Readonly<Record<string, TakeAway>> = {
  'owner-killed': (cluster, owner) => cluster.kill(owner).then(() => cluster.start()),
  'owner-paused': async (cluster, owner) => {
    // It writes when a tick begins, and whoever is paused at a write keeps an SQLite file locked for all others.
    await setTimeout(TICK / 5);
    cluster.pause(owner);
  },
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
    period.from = Math.round(started / TICK) * TICK - TICK / 2;
    period.until = period.from + TICKS * TICK;
    await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
    lastTicks.set(run.cluster, period);
  }
  const runs = await jobRuns(run, job, period);
  const faults = job === 'import' ? mostAtOnce(runs) - 1 : repeatedTicks(runs);
  return { figures: { ticks: TICKS, runs: runs.length, atOnce: mostAtOnce(runs) }, faults };
}

/** Takes the instance away that has the job, and waits until another one runs it. */
async function handOver(run: Run, job: string, period: Period, takeAway: TakeAway): Promise<Outcome> {
  const { instance: owner, started } = await nextRun(run, job);
  period.from = started - TICK / 2;
  const gone = Date.now();
  run.step(`${owner} owns the job and is taken out`);
  const going = takeAway(run.cluster, owner);
  const next = await nextRun(run, job, owner);
  run.step(`${next.instance} owns the job now`);
  await going;
  if (run.cluster.instances.some(({ name }) => name === owner)) {
    run.step(`${owner} wakes up`);
    run.cluster.resume(owner);
    await setTimeout(TICK, undefined, { signal: run.signal });
  }
  // Whoever runs the same tick too has begun by then.
  await setTimeout(TICK / 2, undefined, { signal: run.signal });
  period.until = Date.now();
  const runs = await jobRuns(run, job, period);
  const ticks = 1 + Math.floor((period.until - started) / TICK);
  const figures = { ticks, runs: runs.length, handOver: Math.round((next.started - gone) / 100) / 10 };
  return { figures, faults: repeatedTicks(runs) };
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

/** How often an instance has run a tick that another one has run too. */
function repeatedTicks(runs: readonly JobRun[]): number {
  const tickOf = ({ started }: JobRun): number => Math.round(started / 1_000);
  const byInstance = new Set(runs.map((run) => `${tickOf(run)} ${run.instance}`));
  return byInstance.size - new Set(runs.map(tickOf)).size;
}

/** How many runs went on at the same time, at the most. */
function mostAtOnce(runs: readonly JobRun[]): number {
  const during = (moment: number): number =>
    runs.filter(({ started, ended }) => started <= moment && (ended ?? Infinity) > moment).length;
  return Math.max(0, ...runs.map(({ started }) => during(started)));
}
