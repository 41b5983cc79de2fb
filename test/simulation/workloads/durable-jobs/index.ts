import { CLAIM_PREFIX } from '../../../../lib/core/keys/index.js';
import { isLockError, type RunJobOptions } from '../../../../lib/index.js';
import type { Environment } from '../../environment.js';
import type { Process } from '../../model/process.js';
import { findViolation, type Workload } from '../workload.js';
import { FakeCronJob } from './cron-job.js';
import { History, JOB_KEY, type Run } from './history.js';
import { INVARIANTS } from './invariants.js';
import { operate } from './operator.js';
import { MAX_CLOCK_SKEW_MS, plans, PROCESSES, ticksOf, type Plan, type PlannedInstance } from './plan.js';

const SHUTDOWN_TIMEOUT_MS = 1_000;
const PLANNED_FAILURE = new Error('planned failure');

/** One job with `catchUp`, `retries` or both, on processes that come and go, and an operator. */
export const durableJobWorkloads = plans.map((plan): Workload => {
  const workload: Workload = (world) => {
    const history = new History(plan, world);
    world.timeline.log('plan', JSON.stringify({ ...plan, instances: undefined, runs: undefined }));
    for (const [index, drawn] of plan.instances.entries()) {
      const isLast = index === PROCESSES - 1;
      const isPlain = plan.isMixed && drawn.isPlain && !isLast;
      const instance = { ...drawn, isPlain, uptime: isLast ? Infinity : drawn.uptime };
      world.spawn(`instance ${index}`, () => live(world.process(index), instance, history));
    }
    if (plan.operations.length > 0) world.spawn('operator', () => operate(history));
    return {
      afterStep: () => undefined,
      atEnd: () => findViolation(INVARIANTS, history),
      isKept: (key) => key.startsWith(CLAIM_PREFIX),
    };
  };
  return Object.assign(workload, { restrict: (environment: Environment) => adapt(environment, plan) });
});

/** Uses a lease store, and spreads the faults over more ticks. Most of them begin during the requests of a tick. */
function adapt(environment: Environment, { period, ttl, instances }: Plan): Environment {
  const { store, latency } = environment;
  const faults = environment.faults.map((fault) => {
    const at = 3 * fault.at;
    const firesAt = at - (at % period) + instances[fault.process]!.behind;
    return { ...fault, at: fault.at % 3 === 0 ? at : firesAt + (fault.at % (12 * latency + 1)) };
  });
  return { ...environment, store: store === 'session' ? 'queue' : store, processes: PROCESSES, faults, ttl };
}

async function live(process: Process, instance: PlannedInstance, history: History): Promise<void> {
  const { host, locks } = process;
  const { plan, world } = history;
  const { isPlain } = instance;
  process.clockOffset = -instance.behind;
  if (instance.isWorker) process.becomeWorker();
  await host.sleep(instance.startAt);
  if (process.shutdownAt !== Infinity) return;
  host.log(`starts ${JSON.stringify(instance)}`);
  history.watch(process, isPlain);

  const cronJob = new FakeCronJob(process, ticksOf(plan));
  const call = async (tick?: number): Promise<void> => {
    if (tick !== undefined) history.fired.push({ tick, process, isPlain });
    try {
      await locks.runJob(JOB_KEY, { ...optionsOf(plan, isPlain), tick: cronJob }, () => run(process, isPlain, history));
    } catch (error) {
      if (error === PLANNED_FAILURE) return;
      // Only an outage that outlasts `maxDelay` fails a call, and not even that with `catchUp`.
      const mayFail = isPlain || plan.durable.catchUp === undefined;
      if (mayFail && isLockError(error, 'LOCK_UNAVAILABLE')) history.report(process, isPlain, tick, 'unavailable');
      else if (!(isPlain && isLockError(error) && process.shutdownAt !== Infinity)) throw error;
    }
  };
  if (!isPlain) world.spawn(`start-up of ${host.name}`, call);
  if (instance.uptime !== Infinity) {
    world.spawn(`shutdown of ${host.name}`, async () => {
      await host.sleep(instance.uptime);
      host.log('shuts down');
      await process.shutDown(SHUTDOWN_TIMEOUT_MS);
    });
  }
  await cronJob.run((tick) => world.spawn(`tick ${tick} on ${host.name}`, () => call(tick)));
}

function optionsOf({ durable, maxDelay, overlap }: Plan, isPlain: boolean): Omit<RunJobOptions, 'tick'> {
  const { catchUp, coalesce, retries, retryDelay } = isPlain ? ({} as Plan['durable']) : durable;
  return {
    ...overlap,
    maxDelay,
    maxClockSkew: MAX_CLOCK_SKEW_MS,
    ...(catchUp !== undefined && { catchUp: `${catchUp}ms` }),
    ...(coalesce && { coalesce }),
    ...(retries !== undefined && { retries, retryDelay: `${retryDelay!}ms` }),
  };
}

async function run(process: Process, isPlain: boolean, { plan, runs, world }: History): Promise<void> {
  const { host, locks } = process;
  if (host.crashed) return;
  const { scheduledAt: tick, attempt } = locks.currentTick()!;
  const { duration, throws, crashes } = plan.runs[runs.length % plan.runs.length]!;
  const lock = locks.current();
  const name = `${isPlain ? 'plain run' : `attempt ${attempt}`} of ${tick} on ${host.name}`;
  const beside = runs.filter((other) => other.outcome === undefined && other.lock?.held);
  const record: Run = { name, tick, attempt, process, isPlain, lock, hadLock: !!lock?.held, beside, at: host.now() };
  runs.push(record);
  host.log(`${name} starts`);
  await host.sleep(duration);
  if (crashes && process !== world.processes.at(-1)) {
    host.log('FAULT crash');
    world.spawn('crash', () => process.crash());
  }
  record.outcome = host.crashed ? 'crashed' : throws ? 'threw' : 'succeeded';
  host.log(`${name} ${record.outcome}`);
  if (throws) throw PLANNED_FAILURE;
}
