import { sql } from 'kysely';
import { setTimeout } from 'node:timers/promises';
import type { JobRun } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { Cluster, TickReport } from '../harness/cluster.js';
import { settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';
import { maxConcurrency } from './concurrency.js';

const TICK_MS = 1_000;
const TICKS = 3;
const SLOW_JOB = 'slow-import';
/** The minimum number of ticks in an outage. It also lasts until the new instances have started. */
const OUTAGE_TICKS = 2;
/** How long a run may be outstanding before its tick counts as missed. */
const RUN_TIMEOUT_MS = 15_000;

export const clusterCron: Play = {
  name: 'cluster-cron',
  title: 'Cluster cron: a job every second, on three instances',
  why: '@Cron schedules a job in every process. With three instances, the report is sent three times per tick.',
  lesson:
    '@OnOneInstance starts each tick on one instance, even if another crashes, pauses or shuts down. Add @WithoutOverlapping to skip the ticks during a slow run. A killed run and the ticks of a downtime are lost, unless the job has retries and catchUp. A retry repeats work, so use scheduledAt as its idempotency key.',
  protections: [
    { name: 'plain', title: '@Cron alone', faultExpected: true },
    { name: 'one-instance', title: '@OnOneInstance', faultExpected: false },
    { name: 'instance-killed', title: '@OnOneInstance, instance killed', faultExpected: false },
    { name: 'instance-paused', title: '@OnOneInstance, instance paused', faultExpected: false, pauses: true },
    { name: 'instance-stopped', title: '@OnOneInstance, instance stopped', faultExpected: false },
    { name: 'without-overlapping', title: '@WithoutOverlapping, slow job', faultExpected: false },
    { name: 'outage', title: '@OnOneInstance, outage', faultExpected: true },
    {
      name: 'durable',
      title: 'catchUp and retries, outage',
      faultExpected: false,
      needsJobProgress: true,
    },
  ],
  fault: 'extra or lost runs',
  settings: settings(
    'the report takes 20 ms',
    'the slow job 1.3 s',
    'an outage kills all instances during a run, and lasts at least 2 s',
  ),
  figures: [
    { name: 'ticks', title: 'ticks' },
    { name: 'runs', title: 'runs' },
    { name: 'atOnce', title: 'concurrent runs' },
    { name: 'skipped', title: 'skipped ticks' },
    { name: 'deduplicated', title: 'deduplicated', rare: true },
  ],

  async play(run, protection) {
    const disrupt = DISRUPTIONS[protection];
    const job = JOBS[protection] ?? 'report';
    // The live counter and the final table share this period, so that they agree.
    const period: Period = { from: Date.now(), until: Infinity };
    const hasOutage = protection === 'outage' || protection === 'durable';
    run.watch({
      locks: job === SLOW_JOB ? [job] : [],
      data: async (): Promise<Record<string, number>> =>
        hasOutage
          ? { runs: countScheduled(reportsFor(run, job), period).runs, invoices: await countInvoices(run, period) }
          : { runs: countTicks(reportsOf(run, job, period)).runs },
    });
    run.cluster.schedule(job);
    try {
      if (hasOutage) return await ticksAroundOutage(run, job, period);
      return await (disrupt ? disturbedTicks(run, job, period, disrupt) : regularTicks(run, job, period));
    } finally {
      run.cluster.schedule(undefined);
    }
  },
};

/** The job that each strategy observes. The default is `report`. */
const JOBS: Readonly<Record<string, string>> = {
  plain: 'plain',
  'without-overlapping': SLOW_JOB,
  outage: 'plain-billing',
  durable: 'billing',
};

type Disruption = (cluster: Cluster, instance: string) => unknown;

// An instance that exits is replaced, as an orchestrator would do.
const DISRUPTIONS: Readonly<Record<string, Disruption>> = {
  'instance-killed': (cluster, name) => cluster.kill(name).then(() => cluster.start()),
  'instance-paused': (cluster, name) => cluster.pause(name),
  'instance-stopped': (cluster, name) => cluster.stop(name).then(() => cluster.start()),
};

/** Observes a few ticks. */
async function regularTicks(run: Run, job: string, period: Period): Promise<Outcome> {
  run.step(`The job is scheduled on every instance for ${(TICKS * TICK_MS) / 1_000} s`);
  period.from = tickOf((await nextRun(run, job)).started);
  period.until = period.from + TICKS * TICK_MS;
  // Stops the job between its last tick and the next one.
  await setTimeout(Math.max(0, period.until - TICK_MS / 2 - Date.now()), undefined, { signal: run.signal });
  run.cluster.schedule(undefined);
  await setTimeout(TICK_MS / 2, undefined, { signal: run.signal });
  if (job !== SLOW_JOB) return oneRunPerTick(run, job, period);
  // The last run must not extend into the next strategy.
  while (await run.locks.inspect(job)) await setTimeout(20, undefined, { signal: run.signal });
  const atOnce = maxConcurrency(await jobRuns(run, job, period), run.cluster);
  const { ticks, runs, missed } = countTicks(reportsOf(run, job, period));
  // This job skips ticks on purpose.
  return { figures: { ticks, runs, atOnce, skipped: missed.length, deduplicated: 0 }, faults: Math.max(0, atOnce - 1) };
}

/** Disrupts the instance that ran the last tick, and observes the following ticks. */
async function disturbedTicks(run: Run, job: string, period: Period, disrupt: Disruption): Promise<Outcome> {
  const { instance: owner, started } = await betweenRuns(run, job);
  period.from = tickOf(started);
  run.step(`${owner} ran the last tick`);
  await Promise.all([
    disrupt(run.cluster, owner),
    nextRun(run, job, owner).then((next) => run.step(`${next.instance} has started a run`)),
  ]);
  if (run.cluster.instances.some(({ name }) => name === owner)) {
    run.cluster.resume(owner);
    await setTimeout(TICK_MS, undefined, { signal: run.signal });
  }
  period.until = tickOf(Date.now()) + TICK_MS;
  await setTimeout(period.until - Date.now(), undefined, { signal: run.signal });
  return oneRunPerTick(run, job, period, owner);
}

/** Kills all instances just before a run completes, and observes the ticks until new ones have run the current one. */
async function ticksAroundOutage(run: Run, job: string, period: Period): Promise<Outcome> {
  const { cluster, signal } = run;
  period.from = (await reportSince(run, job, 'completed', Date.now())).scheduledAt!;
  cluster.schedule(job, { stalls: true });
  const { instance } = await reportSince(run, job, 'stalled', period.from);
  run.step(`${instance} has added an invoice, but its run has not completed`);
  const killedAt = Date.now();
  const names = cluster.instances.map(({ name }) => name);
  // The new ones are forked first, because the harness ends a run that has no instances.
  const replaced = Promise.all([...names.map(() => cluster.start()), ...names.map((name) => cluster.kill(name))]);
  cluster.schedule(undefined);
  await replaced;
  await setTimeout(Math.max(0, killedAt + OUTAGE_TICKS * TICK_MS - Date.now()), undefined, { signal });

  cluster.schedule(job);
  run.step(`New instances schedule the job after ${Math.round((Date.now() - killedAt) / 1_000)} s`);
  // A durable job runs its ticks in order, so none before this one is outstanding.
  period.until = (await reportSince(run, job, 'completed', Date.now())).scheduledAt! + TICK_MS;
  const { ticks, runs, skipped, lost, extra } = countScheduled(reportsFor(run, job), period);
  const invoices = await countInvoices(run, period);
  run.step(`${ticks - lost} of ${ticks} ticks have completed, and ${runs} runs have added ${invoices} invoices`);
  const atOnce = maxConcurrency(await jobRuns(run, job, { from: period.from, until: Infinity }), cluster);
  return { figures: { ticks, runs, atOnce, skipped, deduplicated: runs - invoices }, faults: lost + extra };
}

/** Waits for a report of a run whose tick is not before `time`. */
async function reportSince(run: Run, job: string, type: TickReport['type'], time: number): Promise<TickReport> {
  for (;;) {
    const found = reportsFor(run, job).find((each) => each.type === type && each.scheduledAt! >= time);
    if (found) return found;
    await setTimeout(20, undefined, { signal: run.signal });
  }
}

async function countInvoices({ db }: Run, { from, until }: Period): Promise<number> {
  const { rows } = await sql<{ time: unknown }>`SELECT period_end AS time FROM invoice
    WHERE period_end >= ${from}`.execute(db);
  return rows.filter(({ time }) => Number(time) < until).length;
}

/**
 * Compares the runs with the schedule, because no timer fires during an outage. A tick is `skipped` if no run of it has
 * started, and `lost` if none has completed.
 */
export function countScheduled(
  reports: readonly TickReport[],
  { from, until }: Period,
): Record<'ticks' | 'runs' | 'skipped' | 'lost' | 'extra', number> {
  const ticksOf = (type: TickReport['type']): number[] =>
    reports.flatMap((each) => (each.type === type ? each.scheduledAt! : [])).filter((at) => at >= from && at < until);
  const [started, completed] = [ticksOf('run'), ticksOf('completed')];
  const ticks = (until - from) / TICK_MS;
  const served = new Set(completed).size;
  const skipped = ticks - new Set(started).size;
  return { ticks, runs: started.length, skipped, lost: ticks - served, extra: completed.length - served };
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

function reportsFor({ cluster }: Run, job: string): TickReport[] {
  return cluster.tickReports.filter((each) => each.job === job);
}

/** Returns the reports of the timers that fired in a period. */
function reportsOf(run: Run, job: string, { from, until }: Period): TickReport[] {
  return reportsFor(run, job).filter(({ firedAt }) => firedAt >= from && firedAt < until);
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
  const atOnce = maxConcurrency(await jobRuns(run, job, period), run.cluster);
  const { ticks, runs, extra, missed } = count();
  return {
    figures: { ticks, runs, atOnce, skipped: missed.length, deduplicated: 0 },
    faults: missed.length + extra,
    problems: [
      ...(ticks === 0 ? ['no tick was observed'] : []),
      ...(run.cluster.instances.some(({ state }) => state === 'running')
        ? []
        : ['no instance was left to run the job']),
    ],
  };
}
