import { inspect } from 'node:util';
import * as fc from 'fast-check';
import { environments, type Environment } from './environment.js';
import { Timeline } from './model/timeline.js';
import { World } from './model/world.js';
import { detachWorkloads } from './workloads/detach/index.js';
import { durableJobWorkloads } from './workloads/durable-jobs/index.js';
import { idempotencyWorkloads } from './workloads/idempotency/index.js';
import { leaderWorkloads } from './workloads/leaders/index.js';
import { jobWorkloads } from './workloads/jobs/index.js';
import { lockWorkloads } from './workloads/locks/index.js';
import { overloadWorkloads } from './workloads/overload/index.js';
import { transactionWorkloads } from './workloads/transactions/index.js';
import { findViolation, type Checker, type Violation, type Workload } from './workloads/workload.js';

/** Each workload has its own seeds, so adding one does not change the scenarios of another. */
export const WORKLOADS: Readonly<Record<string, fc.Arbitrary<Workload>>> = {
  locks: lockWorkloads,
  leaders: leaderWorkloads,
  jobs: jobWorkloads,
  'durable-jobs': durableJobWorkloads,
  idempotency: idempotencyWorkloads,
  detach: detachWorkloads,
  overload: overloadWorkloads,
  transactions: transactionWorkloads,
};

/** Longer than any delayed message plus the lease that it can win. */
const SETTLING_TIME_MS = 20_000;
const MAX_STEPS = 50_000;
const MAX_SHRINKING_TIME_MS = 10_000;

interface Scenario {
  readonly environment: Environment;
  readonly workload: Workload;
}

export interface Result {
  readonly environment: Environment;
  /** The events up to the violation, or all of them. */
  readonly history: readonly string[];
  readonly violation: Violation | undefined;
}

const scenarios = (workloads: fc.Arbitrary<Workload>) =>
  fc.record<Scenario>({ environment: environments, workload: workloads });

const oneScenario = (seed: number) => ({ seed, numRuns: 1, unbiased: true });

/** Runs the scenario of a seed. Runs must not overlap, because each replaces the global timers. */
export async function simulate(workloads: fc.Arbitrary<Workload>, seed: number): Promise<Result> {
  const [scenario] = await fc.sample(scenarios(workloads), oneScenario(seed));
  return run(scenario as Scenario);
}

/** Reduces the scenario of a failed seed to a small one that violates the same invariant. */
export async function shrink(workloads: fc.Arbitrary<Workload>, seed: number, failure: Result): Promise<Result> {
  const deadline = Date.now() + MAX_SHRINKING_TIME_MS;
  let smallest = failure;
  const passes = async (scenario: Scenario): Promise<boolean> => {
    // fast-check's own time limit would return in the middle of a run.
    if (Date.now() > deadline) return true;
    const result = await run(scenario);
    if (result.violation?.invariant !== failure.violation?.invariant) return true;
    smallest = result;
    return false;
  };
  // The property is known to fail. Only its smallest failure is of interest.
  await fc.assert(fc.property(scenarios(workloads), passes), oneScenario(seed)).catch(() => undefined);
  return smallest;
}

async function run({ environment: drawn, workload }: Scenario): Promise<Result> {
  const environment = workload.restrict?.(drawn) ?? drawn;
  const timeline = new Timeline(environment.noise);
  let violation: Violation | undefined;
  const onError = (error: unknown): void => {
    violation ??= { invariant: 'no unhandled error', detail: inspect(error) };
  };
  process.on('unhandledRejection', onError);
  try {
    const found = await play(new World(timeline, environment), workload);
    violation ??= found;
  } catch (error) {
    onError(error);
  } finally {
    process.off('unhandledRejection', onError);
    timeline.restore();
  }
  return { environment, history: timeline.history, violation };
}

/** Runs the workload, lets the store settle and shuts down. Stops at the first violation. */
async function play(world: World, workload: Workload): Promise<Violation | undefined> {
  const checker = workload(world);

  const finishTasks = async (): Promise<Violation | undefined> => {
    for (let steps = 0; world.tasks.size > 0; steps += 1) {
      if (steps === MAX_STEPS) {
        return { invariant: 'every task finishes', detail: [...world.tasks].map(({ name }) => name).join(', ') };
      }
      await world.timeline.step();
      const violation = checker.afterStep();
      if (violation !== undefined) return violation;
    }
    return undefined;
  };
  const settle = (): Promise<Violation | undefined> => {
    world.spawn('settling', () => world.sleep(SETTLING_TIME_MS));
    return finishTasks();
  };
  const shutDown = (): Promise<Violation | undefined> => {
    for (const process of world.processes)
      world.spawn('shutdown', () => world.sleep(0).then(() => process.shutDown(0)));
    return settle();
  };

  return (
    (await finishTasks()) ??
    (await settle()) ??
    checker.atEnd() ??
    findViolation({ 'no state leaks': () => leakedState(world, checker) }, world) ??
    (await shutDown()) ??
    findViolation({ 'no timer leaks': leakedTimers }, world)
  );
}

function* leakedState({ server, processes }: World, { isKept }: Checker): Iterable<string> {
  for (const { key, owner } of server.occupants()) if (!isKept?.(key)) yield `${owner} still holds or waits for ${key}`;
  for (const { host, store, queueCount, shutdownAt } of processes) {
    if (queueCount > 0) yield `${host.name} still has ${queueCount} queues`;
    if (shutdownAt !== Infinity) continue;
    for (const [{ name }, key] of store.activeOwners)
      if (!isKept?.(key)) yield `${name} was neither released nor abandoned`;
  }
}

function* leakedTimers({ timeline }: World): Iterable<string> {
  if (timeline.pendingTimers > 0) yield `${timeline.pendingTimers} timers are pending after the shutdown`;
}
