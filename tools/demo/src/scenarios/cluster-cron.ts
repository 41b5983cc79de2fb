import { sql } from 'kysely';
import { setTimeout } from 'node:timers/promises';
import type { Cluster, TickReport } from '../harness/cluster.js';
import { settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';
import { waitFor } from '../harness/wait-for.js';
import { countTicks, TICK_MS, tickOf, type JobRules, type Period, type TickRun } from './tick-count.js';

const TICKS = 3;
/** The minimum number of ticks in an outage. It also lasts until the new instances have started. */
const OUTAGE_TICKS = 2;
/** How long a running instance may take over a tick before that counts as lost. */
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
    { name: 'atOnce', title: 'at once' },
    { name: 'skipped', title: 'skipped ticks' },
    { name: 'deduplicated', title: 'deduplicated', rare: true },
    { name: 'extra', title: 'extra', rare: true },
    { name: 'lost', title: 'lost', rare: true },
  ],

  async play(run, protection) {
    const disrupt = DISRUPTIONS[protection];
    const job = new ObservedJob(run, JOBS[protection] ?? { name: 'report' });
    const { name, hasOutage, withoutOverlapping } = job.plan;
    // The run of a strategy that was stopped must not pass for the holder.
    if (withoutOverlapping) await waitFor(run, async () => (await run.locks.inspect(name)) === undefined);
    run.watch({
      locks: withoutOverlapping ? [name] : [],
      data: async () => ({ runs: (await job.runs()).length, ...(hasOutage && { invoices: await job.invoices() }) }),
    });
    try {
      await job.start();
      if (hasOutage) await ticksAroundOutage(run, job);
      else await (disrupt ? disturbedTicks(run, job, disrupt) : regularTicks(run, job));
      return await job.end();
    } finally {
      run.cluster.schedule(undefined);
    }
  },
};

interface JobPlan extends JobRules {
  readonly name: string;
  readonly hasOutage?: boolean;
}

/** The job that each strategy observes. The default is `report`. */
const JOBS: Readonly<Record<string, JobPlan>> = {
  plain: { name: 'plain' },
  'without-overlapping': { name: 'slow-import', withoutOverlapping: true },
  outage: { name: 'plain-billing', hasOutage: true },
  durable: { name: 'billing', hasOutage: true, retries: true },
};

type Disruption = (cluster: Cluster, instance: string) => unknown;

// An instance that exits is replaced, as an orchestrator would do.
const DISRUPTIONS: Readonly<Record<string, Disruption>> = {
  'instance-killed': (cluster, name) => cluster.kill(name).then(() => cluster.start()),
  'instance-paused': (cluster, name) => cluster.pause(name),
  'instance-stopped': (cluster, name) => cluster.stop(name).then(() => cluster.start()),
};

/** Observes a few ticks, and further ones until a run has followed one that was killed or paused. */
async function regularTicks(run: Run, job: ObservedJob): Promise<void> {
  const { cluster } = run;
  run.step('The job is scheduled on every instance');
  const awaitsSuccessor = async (): Promise<boolean> => {
    const last = (await job.runs()).at(-1);
    return last === undefined || (last.ended === null && cluster.stateOf(last.instance) !== 'running');
  };
  await sleepUntil(run, job.period.from + (TICKS - 0.5) * TICK_MS);
  while (await awaitsSuccessor()) await sleepUntil(run, tickOf(Date.now()) + 1.5 * TICK_MS);
}

/** Disrupts the instance that ran the last tick, and observes the following ticks. */
async function disturbedTicks(run: Run, job: ObservedJob, disrupt: Disruption): Promise<void> {
  const { cluster } = run;
  // A process that is killed after its claim loses the run, so no run may be in progress or imminent.
  const { instance: owner, tick } = await waitFor(run, async () => {
    const last = (await job.runs()).at(-1);
    const isIdle = last?.ended && Date.now() < last.tick + 0.8 * TICK_MS;
    return isIdle && cluster.stateOf(last.instance) === 'running' && last;
  });
  run.step(`${owner} ran the last tick`);
  const takeover = async (): Promise<void> => {
    const next = await waitFor(run, async () => {
      // A visitor may have killed the others.
      if (cluster.instances.every(({ name }) => name === owner)) cluster.resume(owner);
      return (await job.runs()).find((each) => each.tick > tick);
    });
    run.step(`${next.instance} has started a run`);
  };
  await Promise.all([disrupt(cluster, owner), takeover()]);
  const isBack = cluster.stateOf(owner) !== undefined;
  cluster.resume(owner);
  await sleepUntil(run, tickOf(Date.now()) + (isBack ? 1.5 : 0.5) * TICK_MS);
}

/** Kills all instances just before a run completes, and observes the ticks until new ones have run the current one. */
async function ticksAroundOutage(run: Run, job: ObservedJob): Promise<void> {
  const { cluster } = run;
  const { name } = job.plan;
  const completedSince = (time: number): Promise<TickRun> =>
    waitFor(run, async () => (await job.runs()).find(({ tick, ended }) => tick >= time && ended !== null));
  await completedSince(job.period.from);
  cluster.schedule(name, { stalls: true });
  const { instance } = await waitFor(run, () => job.reports().find(({ type }) => type === 'stalled'));
  run.step(`${instance} has added an invoice, but its run has not completed`);
  const killedAt = Date.now();
  const names = cluster.instances.map((each) => each.name);
  // The new ones are forked first, because the harness ends a run that has no instances.
  const replaced = Promise.all([...names.map(() => cluster.start()), ...names.map((each) => cluster.kill(each))]);
  cluster.schedule(undefined);
  await replaced;
  await sleepUntil(run, killedAt + OUTAGE_TICKS * TICK_MS);

  cluster.schedule(name);
  run.step(`New instances schedule the job after ${Math.round((Date.now() - killedAt) / 1_000)} s`);
  // A durable job runs its ticks in order, so none before this one is outstanding.
  job.period.until = (await completedSince(Date.now())).tick + TICK_MS;
}

/** A job, and what happens to it from its first tick on. */
class ObservedJob {
  /** The live counter and the final table share it, so that they agree. */
  readonly period: Period = { from: Infinity, until: Infinity };
  #scheduledAt = Infinity;

  constructor(
    private readonly run: Run,
    readonly plan: JobPlan,
  ) {}

  /** Schedules the job, and waits for its first tick. */
  async start(): Promise<void> {
    const { cluster } = this.run;
    this.#scheduledAt = Date.now();
    cluster.schedule(this.plan.name);
    // That can be the current one: an instance that has just resumed fires the timer of the previous strategy.
    const isFirst = ({ type, job, tick }: TickReport) =>
      type === 'timer' && job === this.plan.name && tick >= tickOf(this.#scheduledAt);
    this.period.from = (await waitFor(this.run, () => cluster.tickReports.find(isFirst))).tick;
  }

  /** Stops the job, waits for what the instances have begun, and counts. */
  async end(): Promise<Outcome> {
    const { run, plan, period } = this;
    const { cluster } = run;
    cluster.schedule(undefined);
    period.until = Math.min(period.until, tickOf(Date.now()) + TICK_MS);
    // A timer that fires later belongs to no tick of the period.
    if (!plan.hasOutage) await sleepUntil(run, period.until);
    let deadline = Date.now() + RUN_TIMEOUT_MS;
    await waitFor(run, async () => {
      const states = (await this.#busyInstances()).map((name) => cluster.stateOf(name));
      if (states.includes('paused')) deadline = Date.now() + RUN_TIMEOUT_MS;
      return states.every((state) => state === undefined) || Date.now() > deadline;
    });

    if (plan.retries) await this.#includeDisturbedCatchUp();
    const runs = await this.runs();
    // In an outage, an instance that is up may not have the job yet.
    const uptimes = plan.hasOutage ? [] : cluster.uptimes;
    const figures = countTicks({ runs, reports: this.reports(), uptimes, exitTimes: cluster.exitTimes }, period, plan);
    for (const { instance, tick } of runs.filter(({ ended }) => ended === null)) {
      const other = runs.find((each) => each.tick === tick && each.ended !== null);
      const fate = other ? `${other.instance} has completed that tick` : 'nobody has repeated it, so it is lost';
      run.step(`The run of ${instance} has not completed, and ${fate}`);
    }
    if (plan.hasOutage) {
      const { ticks, lost } = figures;
      const invoices = await this.invoices();
      run.step(
        `${ticks - lost} of ${ticks} ticks have completed, and ${runs.length} runs have added ${invoices} invoices`,
      );
    }
    return { figures, faults: figures.lost + figures.extra };
  }

  async runs(): Promise<TickRun[]> {
    if (this.period.from === Infinity) return [];
    const { rows } = await sql<TickRun>`SELECT instance, tick, started, ended FROM job_run
      WHERE job = ${this.plan.name} AND tick >= ${this.period.from} ORDER BY started`.execute(this.run.db);
    return rows.filter(({ tick }) => this.#includes(tick));
  }

  reports(): TickReport[] {
    return this.run.cluster.tickReports.filter(({ job, tick }) => job === this.plan.name && this.#includes(tick));
  }

  async invoices(): Promise<number> {
    const { rows } = await sql<{ tick: unknown }>`SELECT period_end AS tick FROM invoice`.execute(this.run.db);
    return rows.filter(({ tick }) => this.#includes(Number(tick))).length;
  }

  /** A durable job first catches up on the time before its strategy. That counts only from a repeated run on. */
  async #includeDisturbedCatchUp(): Promise<void> {
    const { rows } = await sql<{ tick: number }>`SELECT tick FROM job_run
      WHERE job = ${this.plan.name} AND started >= ${this.#scheduledAt}
      GROUP BY tick HAVING COUNT(*) > 1`.execute(this.run.db);
    this.period.from = Math.min(this.period.from, ...rows.map(({ tick }) => tick));
  }

  /** Returns the instances that have not completed a run, or have not yet decided about a tick. */
  async #busyInstances(): Promise<string[]> {
    const runs = await this.runs();
    const reports = this.reports();
    const decisions = [...runs, ...reports.filter(({ type }) => type !== 'timer')];
    const isDecided = ({ instance, tick }: TickReport): boolean =>
      // A durable job leaves a tick to another instance without an event.
      decisions.some((each) => each.tick === tick && (each.instance === instance || this.plan.retries));
    const undecided = reports.filter((each) => !isDecided(each));
    return [...runs.filter(({ ended }) => ended === null), ...undecided].map(({ instance }) => instance);
  }

  #includes(tick: number): boolean {
    return tick >= this.period.from && tick < this.period.until;
  }
}

function sleepUntil({ signal }: Run, time: number): Promise<void> {
  return setTimeout(Math.max(0, time - Date.now()), undefined, { signal });
}
