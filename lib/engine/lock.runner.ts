import { LockContendedError, LockLostError } from '../errors/index.js';
import type { Admission } from './admission.js';
import { endContext, started } from './async-context.js';
import type { Backend } from './backend.js';
import type { Hold } from './hold.js';
import { HoldSet, LockHandle } from './lock-handle.js';
import type { LockEngine } from './lock.engine.js';
import type { Lock } from './lock.js';
import { KeyRequest, type LockRequest } from './lock.request.js';
import type { HoldTrace } from './lock.telemetry.js';

/** How to run a body under one key or several. A class: see async-context.ts. */
export class RunPlan<T> {
  constructor(
    readonly backend: Backend,
    readonly keys: readonly string[],
    readonly request: Omit<LockRequest, 'key' | 'handOff' | 'template' | 'signal'>,
    readonly reentrant: boolean,
    readonly onLost: 'report' | 'throw',
    /** What to answer when the keys are contended; without it the error is thrown. */
    readonly onContended: ((error: LockContendedError) => T | Promise<T>) | undefined,
    /** What the keys were made from: one template for all, or one for each. */
    readonly template?: string | readonly string[] | undefined,
    /** Ends the wait. */
    readonly signal?: LockRequest['signal'],
    /** Receives the release, for a caller who keeps the keys after the body has succeeded. */
    readonly deferRelease?: DeferRelease,
    readonly checkResult?: CheckResult,
  ) {}
}

/** The release rejects with what the loss of a lock would make of the result. */
export type DeferRelease = (release: () => Promise<unknown>) => void;

/** May refuse what the body has returned, by an error. A `then()` in the body would do the same, with one more promise for each lock. */
export type CheckResult = (result: unknown) => void;

/** ms. */
const SHORTEST_REST = 50;

type Holds = readonly [Hold, ...Hold[]];

/** Not by a literal: see async-context.ts. */
const listOf = (...holds: Hold[]): Hold[] => holds;

/**
 * Runs a body under the keys of its plan. What the body returns or throws is what comes out, whatever happens to the lock.
 *
 * @param wait what is left of the plan's, in ms
 * @param deferRelease instead of the plan's
 */
export async function runLocked<T>(
  engine: LockEngine,
  plan: RunPlan<T>,
  body: (lock: Lock) => T | Promise<T>,
  wait = plan.request.wait,
  deferRelease = plan.deferRelease,
): Promise<T> {
  let holds: Holds;
  try {
    holds =
      plan.keys.length === 1
        ? (listOf(await acquireOrEnter(engine, plan, plan.keys[0] as string, wait, true)) as [Hold])
        : await acquireAll(engine, plan, wait);
  } catch (error) {
    if (plan.onContended !== undefined && error instanceof LockContendedError) return plan.onContended(error);
    throw error;
  }
  const lock = new LockHandle(holds.length === 1 ? holds[0] : new HoldSet(plan.backend, holds));
  let result: T;
  try {
    result = await engine.chain.run(lock, holds, traced(holds, body));
    plan.checkResult?.(result);
  } catch (error) {
    await end(holds);
    throw error;
  }
  if (deferRelease !== undefined) {
    deferRelease(releaseOf(plan, holds, result));
    return result;
  }
  await end(holds);
  checkLost(plan, holds, result);
  return result;
}

/** The same for a store that can hold only so many keys at once. */
export async function runAdmitted<T>(
  engine: LockEngine,
  admission: Admission,
  plan: RunPlan<T>,
  body: (lock: Lock) => T | Promise<T>,
): Promise<T> {
  const { backend, keys, request, reentrant, signal, deferRelease } = plan;
  const unique = [...new Set(keys)];
  const needed = unique.filter((key) => engine.chain.holdOf(backend, key) === undefined);
  // The caller has the others already: it enters them again, or is refused.
  if (needed.length < 2 || (!reentrant && needed.length < unique.length)) return runLocked(engine, plan, body);
  const start = engine.clock.now();
  const leave = await admission.enter(needed, request.wait, signal);
  const keeps = { keys: false };
  const defer: DeferRelease | undefined =
    deferRelease &&
    ((release) => {
      keeps.keys = true;
      deferRelease(() => release().finally(leave));
    });
  try {
    return await runLocked(engine, plan, body, restOf(request.wait, engine.clock.now() - start), defer);
  } finally {
    if (!keeps.keys) leave();
  }
}

function releaseOf(plan: RunPlan<unknown>, holds: Holds, result: unknown): () => Promise<unknown> {
  return () => (plan.onLost === 'throw' ? end(holds).then(() => checkLost(plan, holds, result)) : end(holds));
}

function end(holds: Holds): Promise<unknown> {
  // What the body has started and left behind does not run under the lock any more.
  endContext();
  return leaveAll(holds);
}

function checkLost({ onLost }: RunPlan<unknown>, holds: Holds, result: unknown): void {
  const lost = onLost === 'throw' ? holds.find(({ lostError }) => lostError)?.lostError : undefined;
  if (lost !== undefined) throw new LockLostError(lost.key ?? '', lost.reason, lost.cause, result);
}

/** What is left of a wait, in ms. Too short a rest would end before the store has answered, and be taken for an outage: a single try decides. */
function restOf(wait: number, waited: number): number {
  const left = wait - waited;
  return left < Math.min(SHORTEST_REST, wait / 10) ? 0 : left;
}

/** Takes all keys of a plan or none, under one deadline. */
async function acquireAll(engine: LockEngine, plan: RunPlan<unknown>, wait: number): Promise<Holds> {
  // Sorted by code unit, so that every process takes them in the same order and none waits in a circle.
  const keys = [...new Set(plan.keys)].sort();
  const start = engine.clock.now();
  const holds = listOf();
  try {
    for (const key of keys) {
      const left = restOf(wait, engine.clock.now() - start);
      holds.push(await acquireOrEnter(engine, plan, key, left, keys.length === 1));
    }
  } catch (error) {
    // Not awaited: `wait` bounds the whole call, also when the store has stopped answering.
    void leaveAll(holds);
    throw error;
  }
  return holds as [Hold, ...Hold[]];
}

function acquireOrEnter(
  engine: LockEngine,
  plan: RunPlan<unknown>,
  key: string,
  wait: number,
  handOff: boolean,
): Promise<Hold> {
  const { backend, reentrant } = plan;
  const own = reentrant ? engine.chain.holdOf(backend, key) : undefined;
  // A body that must be alone cannot run under a lock that others may share: it gets LockReentrancyError.
  if (own === undefined || limitOf(own.request) > limitOf(plan.request)) {
    const template = typeof plan.template === 'object' ? plan.template[plan.keys.indexOf(key)] : plan.template;
    return engine.acquire(backend, new KeyRequest(plan.request, key, wait, handOff, template, plan.signal));
  }
  own.enter();
  return Promise.resolve(own);
}

const limitOf = ({ mode }: Pick<LockRequest, 'mode'>): number => mode?.limit ?? 1;

/** The body as the newest of its holds is to see it run. One that is entered again runs a body already. */
function traced<T>(holds: readonly Hold[], body: (lock: Lock) => T): (lock: Lock) => T | Promise<Awaited<T>> {
  const hold = holds[holds.length - 1];
  return hold?.trace === undefined || hold.users > 1 ? body : inTrace(hold.trace, body);
}

function inTrace<T>(trace: HoldTrace, body: (lock: Lock) => T): (lock: Lock) => T | Promise<Awaited<T>> {
  return (lock) => trace.run(() => started(body, lock));
}

function leaveAll(holds: readonly Hold[]): Promise<unknown> {
  const only = holds[0];
  if (only !== undefined && holds.length === 1) return only.leave();
  return Promise.all(holds.map((hold) => hold.leave()));
}
