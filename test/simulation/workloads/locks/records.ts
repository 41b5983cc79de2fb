import type { Lock } from '../../../../lib/index.js';
import type { Process } from '../../model/process.js';
import type { Grant } from '../../model/store-server.js';
import type { World } from '../../model/world.js';
import type { FencedCounter } from './fenced-counter.js';
import type { CallOptions } from './plan.js';

/** What the driver records for the invariants. The time of an event that has not happened is `Infinity`. */
export interface Records {
  readonly world: World;
  /** In the order of arrival. */
  readonly calls: Call[];
  /** In the order in which they got their locks. */
  readonly holders: Holder[];
  readonly counters: Map<string, FencedCounter>;
  /** Each invocation of a listener: the call that it concerns, and the call in whose async context it ran. */
  readonly notifications: { readonly event: string; readonly call: Call; readonly context: Call | undefined }[];
  /** Whether the run has no faults and no forced releases. */
  readonly undisturbed: boolean;
}

export interface Call {
  readonly name: string;
  readonly process: Process;
  /** Without duplicates. */
  readonly keys: readonly string[];
  readonly options: CallOptions;
  /** Whether the caller releases the lock itself. */
  readonly isManual: boolean;
  /** Whether the call has a result for a taken key, instead of an error. */
  readonly handlesContention: boolean;
  readonly signal: AbortSignal | undefined;
  /** The holders in whose callbacks the call was made, innermost first. */
  readonly ancestors: readonly Holder[];
  readonly calledAt: number;
  /** When the call got its lock or was refused. */
  waitEndedAt: number;
  holder?: Holder;
  /** `returned` or `threw` for the callback's own result or error, `aborted`, or the code of a `LockError`. */
  outcome?: string;
}

export interface Holder {
  readonly call: Call;
  readonly lock: Lock;
  readonly token: bigint;
  readonly startedAt: number;
  readonly validAtStart: boolean;
  /** The grants that the lock may be based on. The API does not always reveal which one it is. */
  readonly grants: readonly Grant[];
  /** The end of the lease according to the latest `lock.remaining()`. */
  validUntil: number;
  /** The latest end that a successful `extend()` has asked for, less clock drift; 0 without one. */
  extendedUntil: number;
  /** When `lock.signal` aborted because the lock was lost. */
  lostAt: number;
  /** When `lock.signal` aborted because of a shutdown. The holder keeps its keys. */
  interruptedAt: number;
  /** When the holder called `release()` or its callback ended. */
  releasedAt: number;
  outcome?: 'returned' | 'threw';
}

/** Timers are rounded up to whole milliseconds, and may be set once more for a remainder. */
export const TIMER_TOLERANCE_MS = 2;

export const isExclusive = (call: Call): boolean => call.options.limit === 1;

export const isShared = (call: Call): boolean => call.options.limit === Infinity;

export const shareKey = (one: Call, other: Call): boolean => one.keys.some((key) => other.keys.includes(key));

export const ancestorsWith = (call: Call, key: string): Holder[] =>
  call.ancestors.filter((ancestor) => ancestor.call.keys.includes(key));

/** Returns whether a call may run under an ancestor's lock on one of `keys`, instead of acquiring its own. */
export const mayReenter = (call: Call, keys = call.keys): boolean =>
  call.options.reentrant && keys.some((key) => ancestorsWith(call, key).length > 0);

/** Returns whether a call joins exactly one queue, and does so on arrival. */
export const queuesOnArrival = (call: Call): boolean => call.keys.length === 1 && !mayReenter(call);

/** Returns whether `forceRelease()` may have taken the key. That is documented to suspend mutual exclusion. */
export const isRevoked = (holder: Holder, key: string): boolean =>
  holder.grants.some((grant) => grant.key === key && grant.revoked);

export const exceedLimit = (calls: readonly Call[]): boolean =>
  calls.some(({ options }) => calls.length > options.limit) || (calls.some(isShared) && !calls.every(isShared));

/** Yields each pair of items, the earlier one first. */
export function* pairs<T>(items: readonly T[]): Iterable<[T, T]> {
  for (const [index, later] of items.entries()) {
    for (const earlier of items.slice(0, index)) yield [earlier, later];
  }
}
