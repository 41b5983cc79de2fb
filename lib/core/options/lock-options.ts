import type { LockMode } from '../contract/index.js';
import type { LockContendedError } from '../errors/index.js';
import type { Duration } from './duration.js';

/**
 * Options for one acquisition. They are independent: setting one never changes another. Durations are milliseconds or
 * strings such as `'30s'`. Options set on `LockModule` replace the defaults stated here.
 */
export interface AcquireOptions {
  /**
   * The lock mode. `exclusive` admits one holder at a time. `shared` admits any number of shared holders but no
   * exclusive one, as in a read-write lock. Waiters are served in arrival order. Cannot be combined with `permits`.
   * Default `exclusive`.
   */
  readonly mode?: 'exclusive' | 'shared';
  /**
   * The maximum number of concurrent holders, which makes the key a semaphore. All users of the key should set the same
   * number. Default 1.
   */
  readonly permits?: number;
  /** The lease time: how long the lock remains after its process crashes. At least 10 ms. Default 30 s. */
  readonly ttl?: Duration;
  /**
   * Whether the lease is renewed automatically while the lock is held. If `false`, the lock expires after `ttl`, on
   * every store. Default `true`.
   */
  readonly renew?: boolean;
  /**
   * The maximum time to wait for the lock, including requests to the store. `0` makes exactly one attempt, and
   * `Infinity` waits indefinitely. Default 5 s.
   */
  readonly wait?: Duration;
  /**
   * The maximum time that renewal keeps the lock, so that a hung callback cannot hold it indefinitely. Default
   * `Infinity`.
   */
  readonly maxHold?: Duration;
  /**
   * The minimum time that the key stays locked after acquisition, even if it is released earlier. Useful for cron jobs
   * on hosts with clock skew. Must not exceed `maxHold`. Default 0.
   */
  readonly minHold?: Duration;
  /**
   * The maximum number of callers in this process that may queue for the key behind the first one. Further calls are
   * treated as contended without waiting. Default `Infinity`.
   */
  readonly maxWaiters?: number;
  /** The name of the store to use, if the module has several. Default: the module's default store. */
  readonly store?: string;
  /**
   * The purpose of the lock. Default `efficiency`.
   *
   * - `efficiency`: the lock avoids duplicate work. A rare overlap is acceptable, or is rejected by the resource.
   * - `correctness`: holders must never overlap. A store that can lose a lock in a failover is refused.
   */
  readonly guarantee?: 'efficiency' | 'correctness';
  /**
   * The pattern that the key was built from, such as `'order:<id>'`. Events, metrics and traces group locks by it, so
   * it must be a constant and never the key itself. Default: none; a decorator uses its key template.
   */
  readonly template?: string;
  /** A signal that cancels the wait. The call then rejects with the signal's `reason`. */
  readonly signal?: AbortSignal;
}

/** The argument of an `onContended` function. */
export interface ContendedInfo {
  /** The keys that the call requested. */
  readonly keys: readonly string[];
  /** The label of the process that holds the lock, if the store reports it. */
  readonly holder: string | undefined;
  /** The time spent waiting, in milliseconds. */
  readonly waited: number;
  /** The error that `onContended: 'throw'` would have thrown. */
  readonly error: LockContendedError;
}

/**
 * The action to take when the key does not become free within `wait`.
 *
 * - `throw`: the call fails with `LockContendedError`.
 * - `skip`: the callback does not run, and the call returns `undefined`. An Observable or an async iterable completes
 *   without a value.
 * - A function: its result is returned in place of the callback's.
 *
 * A store outage is not contention: it throws `LockUnavailableError` regardless of this option.
 */
export type OnContended = 'throw' | 'skip' | ((info: ContendedInfo) => unknown);

/** Options for running a callback or a decorated method under a lock. */
export interface LockOptions extends Omit<AcquireOptions, 'template'> {
  /** See {@link AcquireOptions.template}. With several keys: one template for all, or one per key in the same order. */
  readonly template?: string | readonly string[];
  /** The action to take when the key does not become free within `wait`. Default `throw`. */
  readonly onContended?: OnContended;
  /**
   * The effect of a lost lock on the call. In both cases `lock.signal` aborts and the loss is reported. Default
   * `report`.
   *
   * - `report`: the callback's result is returned unchanged.
   * - `throw`: a call whose callback succeeded fails with `LockLostError`, which carries the `result`.
   */
  readonly onLost?: 'report' | 'throw';
  /**
   * Whether a nested call runs under the lock that its async call chain already holds. If `false`, it queues like any
   * other call, and fails with `LockReentrancyError` if the outer call still holds the key after `wait`. Default
   * `false`.
   */
  readonly reentrant?: boolean;
  /** Whether to lock at all. `false` runs the callback without a lock, for tests and emergencies. Default `true`. */
  readonly enabled?: boolean;
}

/** Validated {@link LockOptions}, with all defaults applied and durations in milliseconds. */
export interface ResolvedLockOptions {
  /** The combination of the `mode` and `permits` options. */
  readonly mode: LockMode;
  readonly permits: number | undefined;
  readonly ttl: number;
  readonly renew: boolean;
  readonly wait: number;
  readonly maxHold: number;
  readonly minHold: number;
  readonly maxWaiters: number;
  readonly store: string | undefined;
  readonly guarantee: 'efficiency' | 'correctness';
  readonly template: string | readonly string[] | undefined;
  readonly signal: AbortSignal | undefined;
  readonly onContended: OnContended;
  readonly onLost: 'report' | 'throw';
  readonly reentrant: boolean;
  readonly enabled: boolean;
}
