import { show } from '../../utils/show.js';
import { EXCLUSIVE, modeOf, SHARED, type LockMode } from '../contract/index.js';
import { LockOptionsError, type LockContendedError } from '../errors/index.js';
import type { Duration } from './duration.js';
import { refuseUnknown, requireOptions } from './read-options.js';
import { optionError, type Rule, type RulesFor } from './rules.js';
import * as rules from './rules.js';

/**
 * Options for one acquisition. They are independent: setting one never changes another. Options set on `LockModule`
 * replace the defaults stated here.
 */
export interface AcquireOptions {
  /**
   * The lock mode. `exclusive` admits one holder at a time. `shared` admits any number of shared holders but no
   * exclusive one, as in a read-write lock. Waiters are served in arrival order. Cannot be combined with `permits`.
   * Default `exclusive`.
   *
   * Readers in one process with the same `ttl` and `renew`, and without `minHold`, share one lease if they wait
   * together, or arrive within `handOff.time` of its grant. That lease serves up to `handOff.max` further readers, and
   * counts as one holder, also in `inspect()`.
   */
  readonly mode?: 'exclusive' | 'shared';
  /**
   * The maximum number of concurrent holders, which makes the key a semaphore. All users of the key should set the same
   * number. Default 1.
   *
   * If callers set different numbers, the smaller one applies while any of its holders has the key.
   *
   * A permit passes to another process in about two round trips on Redis and PostgreSQL. On MySQL it takes longer,
   * because the waiters poll.
   *
   * Each change to a semaphore or a shared lock reads all holders of the key, so a few hundred holders are practical,
   * but thousands are not. On PostgreSQL and MySQL, even a wait that times out costs several statements. If such waits
   * fill the store's pool, other locks slow down, and some calls fail with `LockUnavailableError`: raise
   * `maxConnections`.
   */
  readonly permits?: number;
  /**
   * The lease time: how long the lock remains after its process crashes. At least 10 ms. Default 30 s, or more on a
   * store whose failover needs it: 70 s on Redis Sentinel and Cluster, and 60 s on MongoDB.
   *
   * It does not limit the duration of the work. On ZooKeeper, the store's `sessionTimeout` applies after a crash. On
   * etcd, give all calls for a key the same `ttl`: a caller that takes the place of one that has timed out inherits its
   * `ttl`, which may be shorter.
   */
  readonly ttl?: Duration;
  /**
   * Whether the lease is renewed automatically while the lock is held. If `false`, the lock expires after `ttl`, on
   * every store. Default `true`.
   *
   * A shutdown releases the lock even if `ttl` has not passed. To outlast one, use `minHold` or `lock.detach()`.
   */
  readonly renew?: boolean;
  /**
   * The maximum time to wait for the lock, including requests to the store. `0` makes exactly one attempt, and
   * `Infinity` waits indefinitely. A call with several keys can exceed it by a tenth, up to 250 ms, for the reply to a
   * request that it sent at the very end. Any call can exceed it while Redis waits for a replica. Default 5 s, or
   * up to 5 min for a decorated event handler.
   *
   * A caller that times out leaves its place in the store's queue to the next caller of the same mode in its process. A
   * place that nobody needs any more is removed in the background. For those few round trips, it can make a call with
   * `wait: 0` fail.
   *
   * A call with several keys first requests all of them at once, and gives back those that come after a taken one. That
   * brief hold emits events, and can also make a call with `wait: 0` fail.
   *
   * The calls of a process queue in the order in which they began. An overloaded key is then granted just before the
   * timeout, which leaves no time for a further key. So while the oldest waiter has waited for three quarters of
   * `wait`, a new call with several keys now and then goes to the front. Such calls get at most a third of the key's
   * time.
   */
  readonly wait?: Duration;
  /**
   * The maximum time that renewal keeps the lock, so that a hung callback cannot hold it indefinitely. Default
   * `Infinity`.
   *
   * After that, the key is freed and `lock.signal` aborts, but the callback is not interrupted. With several keys,
   * `maxHold` and `minHold` count from the moment at which all of them are held.
   */
  readonly maxHold?: Duration;
  /**
   * The minimum time that the key stays locked after acquisition, even if it is released earlier. Useful for cron jobs
   * on hosts with clock skew. Must not exceed `maxHold`. Default 0.
   *
   * etcd and ZooKeeper would free the key when the process stops, so they refuse it unless the store has
   * `allowDataLoss: true`.
   */
  readonly minHold?: Duration;
  /**
   * The maximum number of callers in this process that may queue for the key behind the first one. Further calls are
   * treated as contended without waiting. Default `Infinity`.
   *
   * Set it for a key that thousands of requests can want at once, so that they do not all spend their `wait` in vain. A
   * good value is about the number of calls that one process completes in a second.
   *
   * Only calls that have to wait are counted. If the store is failing, the further calls receive
   * `LockUnavailableError`.
   */
  readonly maxWaiters?: number;
  /** The name of the store to use, if the module has several. Default: the module's default store. */
  readonly store?: string;
  /**
   * The purpose of the lock. Default `efficiency`.
   *
   * - `efficiency`: the lock avoids duplicate work. A rare overlap is acceptable, or is rejected by the resource.
   * - `correctness`: holders must never overlap. A store that can lose a lock in a failover is refused.
   *
   * `correctness` also refuses a store that has no fencing tokens, or does not reach other hosts, which leaves etcd and
   * ZooKeeper. On the module or a decorator, a refused store fails the start-up. Otherwise it fails the call that
   * selects it.
   */
  readonly guarantee?: 'efficiency' | 'correctness';
  /**
   * The pattern that the key was built from, such as `'order:<id>'`. Events, metrics and traces group locks by it, so
   * it must be a constant and never the key itself. Default: none; a decorator uses its key template.
   */
  readonly template?: string;
  /**
   * Whether the lock has nothing to do with the transaction that it is acquired in, and ends with its own work.
   * Otherwise, an exclusive lock lasts until the commit or rollback, so that the next holder sees what was written
   * under it. Default `false`.
   *
   * Set it only if the lock protects nothing that the transaction reads or writes. It also skips the checks of a lock
   * in a transaction, such as that for `REPEATABLE READ`. On the module, it suits tests that run in one transaction and
   * roll it back.
   */
  readonly ignoreTransaction?: boolean;
  /**
   * Whether the lock may be acquired in a transaction whose snapshot is older than it, and so can hide the writes of
   * its previous holder. It still lasts until the commit. Default `false`.
   *
   * That is safe if the transaction reads the protected data only with `FOR UPDATE`, or if all that write that data
   * are `SERIALIZABLE`. Except on MySQL and MariaDB, it is also safe if it updates all that it reads under the lock.
   */
  readonly ignoreSnapshot?: boolean;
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
 * - `skip`: the callback does not run, and the call returns `undefined`. The Observable or async iterable of a
 *   service completes without a value, and a handler responds without content.
 * - A function: its result is returned in place of the callback's.
 *
 * A store outage is not contention: it throws `LockUnavailableError` regardless of this option.
 *
 * A route, a resolver or a unary gRPC method fails if its Observable completes without a value. If it returns that of a
 * service that can be skipped, add `defaultIfEmpty()`.
 */
export type OnContended = 'throw' | 'skip' | ((info: ContendedInfo) => unknown);

/** Options for running a callback or a decorated method under a lock. */
export interface LockOptions extends Omit<AcquireOptions, 'template'> {
  /** See {@link AcquireOptions.template}. With several keys: one template for all, or one per key in the same order. */
  readonly template?: string | readonly string[];
  /** The action to take when the key does not become free within `wait`. Default `throw`. */
  readonly onContended?: OnContended;
  /**
   * The effect of a lost lock on the call. `lock.signal` always aborts, and the loss is reported. Default `rollback`.
   *
   * - `rollback`: a transaction that keeps the lock, or runs under it, fails with `LockLostError` instead of
   *   committing, unless `maxHold` has ended the lock. Otherwise, the callback's result is returned unchanged.
   * - `report`: such a transaction commits too.
   * - `throw`: like `rollback`, also after `maxHold`. In addition, a call whose callback succeeded fails with
   *   `LockLostError`, which carries the `result`.
   */
  readonly onLost?: 'rollback' | 'report' | 'throw';
  /**
   * Whether the call, or the transaction that keeps its lock, waits for the release. `false` releases in the
   * background, which saves a round trip. Exclusion is not affected, but another process that tries at once with
   * `wait: 0` is often refused. Default `true`.
   *
   * A shutdown, `onLost: 'throw'`, `lock.release()`, jobs and leaders always wait.
   */
  readonly awaitRelease?: boolean;
  /**
   * Whether a nested call runs under the lock that its async call chain already holds. If `false`, it queues like any
   * other call. If the outer call still holds the key after `wait`, `onContended` applies, where `throw` raises
   * `LockReentrancyError`. Default `false`.
   *
   * Set it on the inner call. The time limits of the outer lock apply, and the key is released when both calls have
   * ended. The subscribers of a returned Observable run outside the lock, so their calls are not nested.
   *
   * If the outer lock has been lost, a reentrant call fails with `LockLostError`. Any other call acquires a new lock,
   * and must read its data again.
   */
  readonly reentrant?: boolean;
  /**
   * Whether to lock at all. `false` runs the callback without a lock, for tests and emergencies. Default `true`.
   *
   * Without a lock, `lock.fencingToken` throws. A module with `false` needs no store, and logs a warning at start-up.
   */
  readonly enabled?: boolean;
}

/** Validated {@link LockOptions}, with all defaults applied and durations in milliseconds. */
export interface ResolvedLockOptions {
  /** The combination of the `mode` and `permits` options. */
  readonly mode: LockMode;
  readonly permits: number | undefined;
  /** `undefined` for the default of the store. */
  readonly ttl: number | undefined;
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
  readonly onLost: NonNullable<LockOptions['onLost']>;
  readonly awaitRelease: boolean;
  readonly reentrant: boolean;
  readonly ignoreTransaction: boolean;
  readonly ignoreSnapshot: boolean;
  readonly enabled: boolean;
}

/** The lease time, unless the store needs a longer one. */
export const DEFAULT_TTL_MS = 30_000;

export const DEFAULT_LOCK_OPTIONS: ResolvedLockOptions = {
  mode: EXCLUSIVE,
  permits: undefined,
  ttl: undefined,
  renew: true,
  wait: 5_000,
  maxHold: Infinity,
  minHold: 0,
  maxWaiters: Infinity,
  store: undefined,
  guarantee: 'efficiency',
  template: undefined,
  signal: undefined,
  onContended: 'throw',
  onLost: 'rollback',
  awaitRelease: true,
  reentrant: false,
  ignoreTransaction: false,
  ignoreSnapshot: false,
  enabled: true,
};

/** Overrides for jobs and leaders, so that the module's defaults cannot change how long their locks are held. */
export const UNTIL_RELEASED = { renew: true, maxHold: Infinity, minHold: 0, awaitRelease: true } as const;

const isTemplate = (value: unknown): boolean => typeof value === 'string' && value !== '';

const modeRule = rules.oneOf('exclusive', 'shared');

const LOCK_RULES = {
  mode: ((value, name, callSite) =>
    modeRule(value, name, callSite) === 'shared' ? SHARED : EXCLUSIVE) as Rule<LockMode>,
  permits: rules.count(1),
  ttl: rules.lifetime({ min: 10 }),
  renew: rules.bool,
  wait: rules.duration({ min: 0, infinite: true }),
  maxHold: rules.lifetime({ min: 1, infinite: true }),
  minHold: rules.lifetime({ min: 0 }),
  maxWaiters: rules.limit,
  store: rules.storeName,
  guarantee: rules.oneOf('efficiency', 'correctness'),
  template: rules.check<string | readonly string[]>(
    "a string such as 'order:<id>', or an array of such strings",
    (value) => isTemplate(value) || (Array.isArray(value) && value.length > 0 && value.every(isTemplate)),
  ),
  signal: rules.check<AbortSignal>('an AbortSignal', (value) => value instanceof AbortSignal),
  onContended: rules.check<OnContended>(
    "'throw', 'skip' or a function",
    (value) => value === 'throw' || value === 'skip' || typeof value === 'function',
  ),
  onLost: rules.oneOf('rollback', 'report', 'throw'),
  awaitRelease: rules.bool,
  reentrant: rules.bool,
  ignoreTransaction: rules.bool,
  ignoreSnapshot: rules.bool,
  enabled: rules.bool,
} satisfies RulesFor<ResolvedLockOptions>;

/** Returns the rules for all lock options except the named ones. Every option is optional. */
export function lockRulesExcept<Name extends keyof ResolvedLockOptions>(
  ...excluded: readonly Name[]
): LockRulesExcept<Name> {
  const others = Object.entries<Rule<unknown>>(LOCK_RULES).filter(([name]) => !excluded.includes(name as Name));
  return Object.fromEntries(others.map(([name, rule]) => [name, rules.optional(rule)])) as LockRulesExcept<Name>;
}

type LockRulesExcept<Name> = {
  readonly [Each in Exclude<keyof ResolvedLockOptions, Name>]: Rule<ResolvedLockOptions[Each] | undefined>;
};

export const LOCK_OPTION_NAMES = Object.keys(LOCK_RULES) as (keyof ResolvedLockOptions)[];

const CALLBACK_OPTION_NAMES: readonly string[] = ['onContended', 'onLost', 'awaitRelease', 'reentrant', 'enabled'];
/** The option names of {@link AcquireOptions}. */
export const ACQUIRE_OPTION_NAMES = LOCK_OPTION_NAMES.filter((name) => !CALLBACK_OPTION_NAMES.includes(name));

/**
 * Validates `given` and merges it over `base`.
 *
 * @param allowed the option names that are valid at `callSite`
 */
export function resolveOptions(
  base: ResolvedLockOptions,
  given: LockOptions | undefined,
  callSite: string,
  allowed: readonly string[] = LOCK_OPTION_NAMES,
): ResolvedLockOptions {
  if (given === undefined) return base;
  const example = "{ wait: '5s' }";
  const options = requireOptions(given, callSite, example);
  refuseUnknown(options, { callSite, example }, allowed);
  const checked: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined) checked[name] = LOCK_RULES[name as keyof ResolvedLockOptions](value, name, callSite);
  }
  if (checked['permits'] !== undefined) {
    if (checked['mode'] !== undefined) throw optionError(callSite, 'both mode and permits are given. Give one');
    checked['mode'] = modeOf(checked['permits'] as number);
    delete checked['permits'];
  }
  const resolved: ResolvedLockOptions = { ...base, ...checked };
  if (resolved.minHold > resolved.maxHold) {
    throw optionError(
      callSite,
      `minHold is ${resolved.minHold} ms, but must not be longer than maxHold, which is ${resolved.maxHold} ms`,
    );
  }
  return resolved;
}

/** @throws LockOptionsError if `template` is an array whose length differs from the number of keys */
export function checkTemplates(
  template: ResolvedLockOptions['template'],
  keys: readonly string[],
  callSite: string,
): string | readonly string[] | undefined {
  if (typeof template !== 'object' || template.length === keys.length) return template;
  throw optionError(
    callSite,
    `template is an array of length ${template.length}, but the number of keys is ${keys.length}. Pass one template for all keys, or one per key`,
  );
}

/**
 * Separates the `(options?, callback)` arguments of `withLock()` and similar methods.
 *
 * @param call the name of the method, for error messages
 * @param leading the names of the parameters before the options
 * @throws LockOptionsError if the callback is missing or comes before the options
 */
export function optionsAndBody<O extends object, B extends (...args: never[]) => unknown>(
  options: O | B | undefined,
  body: B | undefined,
  call: string,
  leading = 'key',
): { given: O | undefined; run: B } {
  const given = typeof options === 'function' ? undefined : options;
  const run = typeof options === 'function' ? options : body;
  if (typeof run !== 'function') {
    throw new LockOptionsError(
      `${call}(): the callback is ${show(run)}, but must be a function: ${call}(${leading}, options?, callback).`,
    );
  }
  if (typeof options === 'function' && body !== undefined) {
    throw new LockOptionsError(
      `${call}(): the options must come before the callback: ${call}(${leading}, options, callback).`,
    );
  }
  return { given, run };
}
