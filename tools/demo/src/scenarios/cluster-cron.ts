import { sql } from 'kysely';
import { setTimeout } from 'node:timers/promises';
import type { JobRun } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { Cluster, TickReport } from '../harness/cluster.js';
import { settings } from '../instance/lock.options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

/** In ms. */
const TICK = 1_000;
const TICKS = 3;
/** How long a run may be outstanding before its tick counts as missed, in ms. */
const RUN_TIMEOUT = 15_000;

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
      data: () => Promise.resolve({ runs: countTicks(reportsOf(run, job, period)).runs }),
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
  // The import skips ticks on purpose.
  if (job !== 'import') return oneRunPerTick(run, job, period);
  const atOnce = mostAtOnce(await jobRuns(run, job, period));
  const { runs } = countTicks(reportsOf(run, job, period));
  return { figures: { ticks: TICKS, runs, atOnce }, faults: Math.max(0, atOnce - 1) };
}

/** Takes out the instance that ran the last tick, and observes the following ticks. */
async function disturbedTicks(run: Run, job: string, period: Period, takeAway: TakeAway): Promise<Outcome> {
  const { instance: owner, started } = await betweenRuns(run, job);
  period.from = tickOf(started);
  run.step(`${owner} ran the last tick and is taken out`);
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
  return oneRunPerTick(run, job, period, owner);
}

/**
 * Waits until the run of the current tick has ended and the next tick is not imminent, and returns that run. A process that is killed after
 * its claim loses the run.
 */
async function betweenRuns(run: Run, job: string): Promise<JobRun> {
  for (;;) {
    const from = tickOf((await nextRun(run, job)).started);
    await setTimeout(TICK / 5, undefined, { signal: run.signal });
    const period = { from, until: Infinity };
    const last = (await jobRuns(run, job, period)).at(-1);
    const isServed = countTicks(reportsOf(run, job, period)).runs > 0;
    if (last?.ended && isServed && Date.now() < from + 0.8 * TICK) return last;
  }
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

function reportsOf({ cluster }: Run, job: string, { from, until }: Period): TickReport[] {
  return cluster.tickReports.filter((each) => each.job === job && each.firedAt >= from && each.firedAt < until);
}

/**
 * Assigns each run to the tick of its timer. A second in which no timer fired, because the whole machine stalled, is not a tick.
 *
 * @param takenOut an instance that may have ended between its timer and its claim
 */
export function countTicks(
  reports: readonly TickReport[],
  takenOut?: string,
): { ticks: number; runs: number; extra: number; missed: number[] } {
  const runs = reports.filter(({ type }) => type === 'run').map(({ firedAt }) => tickOf(firedAt));
  const served = new Set(runs);
  const due = new Set(reports.filter(({ instance }) => instance !== takenOut).map(({ firedAt }) => tickOf(firedAt)));
  const missed = [...due].filter((tick) => !served.has(tick));
  return { ticks: served.size + missed.length, runs: runs.length, extra: runs.length - served.size, missed };
}

/** Counts each tick without a run, and each further run of a tick, as a fault. */
async function oneRunPerTick(run: Run, job: string, period: Period, takenOut?: string): Promise<Outcome> {
  const count = (): ReturnType<typeof countTicks> => countTicks(reportsOf(run, job, period), takenOut);
  const deadline = Date.now() + RUN_TIMEOUT;
  while (count().missed.length > 0 && Date.now() < deadline) await setTimeout(20, undefined, { signal: run.signal });
  const atOnce = mostAtOnce(await jobRuns(run, job, period));
  const { ticks, runs, extra, missed } = count();
  return {
    figures: { ticks, runs, atOnce, missed: missed.length },
    faults: missed.length + extra,
    problems: ticks === 0 ? ['no tick was observed'] : [],
  };
}

/** How many runs went on at the same time, at the most. */
function mostAtOnce(runs: readonly JobRun[]): number {
  const during = (moment: number): number =>
    runs.filter(({ started, ended }) => started <= moment && (ended ?? Infinity) > moment).length;
  return Math.max(0, ...runs.map(({ started }) => during(started)));
}
