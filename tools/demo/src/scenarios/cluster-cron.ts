import { sql } from 'kysely';
import { setTimeout } from 'node:timers/promises';
import type { JobRun } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { Cluster, TickReport } from '../harness/cluster.js';
import { settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

const TICK_MS = 1_000;
const TICKS = 3;
/** How long a run may be outstanding before its tick counts as missed. */
const RUN_TIMEOUT_MS = 15_000;

export const clusterCron: Play = {
  name: 'cluster-cron',
  title: 'Cluster cron: a job every second, on three instances',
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
    { name: 'atOnce', title: 'concurrent' },
    { name: 'missed', title: 'missed' },
  ],

  async play(run, protection) {
    const disrupt = DISRUPTIONS[protection];
    const job = JOBS[protection] ?? 'report';
    // The live counter and the final table share this period, so that they agree.
    const period: Period = { from: Date.now(), until: Infinity };
    run.watch({
      locks: job === 'import' ? [job] : [],
      data: () => Promise.resolve({ runs: countTicks(reportsOf(run, job, period)).runs }),
    });
    return disrupt ? disturbedTicks(run, job, period, disrupt) : regularTicks(run, job, period);
  },
};

/** The job that each strategy observes. The default is `report`. */
const JOBS: Readonly<Record<string, string>> = { plain: 'plain', 'without-overlapping': 'import' };

/** Whether a log line names one of the jobs or their claims. */
export const isAboutJobs = (text: string): boolean => /"(import|report|<tick>:report:\d+)"/.test(text);

type Disruption = (cluster: Cluster, owner: string) => unknown;

// An instance that exits is replaced, as an orchestrator would do.
const DISRUPTIONS: Readonly<Record<string, Disruption>> = {
  'owner-killed': (cluster, owner) => cluster.kill(owner).then(() => cluster.start()),
  'owner-paused': (cluster, owner) => cluster.pause(owner),
  'owner-stopped': (cluster, owner) => cluster.stop(owner).then(() => cluster.start()),
};

/** The most recently observed period of each cluster. */
const lastTicks = new WeakMap<Cluster, Period>();

/** Observes a few ticks. All jobs run concurrently, so a strategy that directly follows another reuses its period. */
async function regularTicks(run: Run, job: string, period: Period): Promise<Outcome> {
  const last = lastTicks.get(run.cluster);
  if (last !== undefined && Date.now() - last.until < TICK_MS) {
    Object.assign(period, last);
  } else {
    const { started } = await nextRun(run, job);
    period.from = tickOf(started);
    period.until = period.from + TICKS * TICK_MS;
    await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
    lastTicks.set(run.cluster, period);
  }
  // The import skips ticks on purpose.
  if (job !== 'import') return oneRunPerTick(run, job, period);
  const atOnce = maxConcurrency(await jobRuns(run, job, period));
  const { runs } = countTicks(reportsOf(run, job, period));
  return { figures: { ticks: TICKS, runs, atOnce }, faults: Math.max(0, atOnce - 1) };
}

/** Disrupts the instance that ran the last tick, and observes the following ticks. */
async function disturbedTicks(run: Run, job: string, period: Period, disrupt: Disruption): Promise<Outcome> {
  const { instance: owner, started } = await betweenRuns(run, job);
  period.from = tickOf(started);
  run.step(`${owner} ran the last tick and is taken down`);
  const going = disrupt(run.cluster, owner);
  const next = await nextRun(run, job, owner);
  run.step(`${next.instance} runs the next tick`);
  await going;
  if (run.cluster.instances.some(({ name }) => name === owner)) {
    run.step(`${owner} resumes`);
    run.cluster.resume(owner);
    await setTimeout(TICK_MS, undefined, { signal: run.signal });
  }
  period.until = tickOf(Date.now()) + TICK_MS;
  await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
  return oneRunPerTick(run, job, period, owner);
}

/**
 * Waits until the run of the current tick has ended and the next tick is not imminent, and returns that run. A process
 * that is killed after its claim loses the run.
 */
async function betweenRuns(run: Run, job: string): Promise<JobRun> {
  for (;;) {
    const from = tickOf((await nextRun(run, job)).started);
    await setTimeout(TICK_MS / 5, undefined, { signal: run.signal });
    const period = { from, until: Infinity };
    const last = (await jobRuns(run, job, period)).at(-1);
    const isServed = countTicks(reportsOf(run, job, period)).runs > 0;
    if (last?.ended && isServed && Date.now() < from + 0.8 * TICK_MS) return last;
  }
}

/** Waits for the next run to start, ignoring runs on the instance `except`. */
async function nextRun(run: Run, job: string, except?: string): Promise<JobRun> {
  const now = Date.now();
  for (;;) {
    const found = (await jobRuns(run, job, { from: now, until: Infinity })).find(({ instance }) => instance !== except);
    if (found) return found;
    await setTimeout(20, undefined, { signal: run.signal });
  }
}

/** A time range in milliseconds since the epoch. `until` is exclusive. */
interface Period {
  from: number;
  until: number;
}

/** Returns the runs that started in a period. */
async function jobRuns({ db }: Run, job: string, { from, until }: Period): Promise<readonly JobRun[]> {
  const { rows } = await sql<JobRun>`SELECT instance, started, ended FROM job_run
    WHERE job = ${job} AND started >= ${from} ORDER BY started`.execute(db);
  return rows.filter(({ started }) => started < until);
}

function tickOf(time: number): number {
  return time - (time % TICK_MS);
}

function reportsOf({ cluster }: Run, job: string, { from, until }: Period): TickReport[] {
  return cluster.tickReports.filter((each) => each.job === job && each.firedAt >= from && each.firedAt < until);
}

/**
 * Assigns each run to the tick of its timer. A second in which no timer fired, because the whole machine stalled, is
 * not a tick.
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
  const deadline = Date.now() + RUN_TIMEOUT_MS;
  while (count().missed.length > 0 && Date.now() < deadline) await setTimeout(20, undefined, { signal: run.signal });
  const atOnce = maxConcurrency(await jobRuns(run, job, period));
  const { ticks, runs, extra, missed } = count();
  return {
    figures: { ticks, runs, atOnce, missed: missed.length },
    faults: missed.length + extra,
    problems: ticks === 0 ? ['no tick was observed'] : [],
  };
}

/** Returns the maximum number of concurrent runs. */
function maxConcurrency(runs: readonly JobRun[]): number {
  const during = (moment: number): number =>
    runs.filter(({ started, ended }) => started <= moment && (ended ?? Infinity) > moment).length;
  return Math.max(0, ...runs.map(({ started }) => during(started)));
}
