import { show } from '../../utils/show.js';
import { EXCLUSIVE, modeOf, SHARED, type LockMode } from '../contract/index.js';
import { LockOptionsError, type LockContendedError } from '../errors/index.js';
import type { Duration } from './duration.js';
import { refuseUnknown, requireOptions } from './read-options.js';
import { optionError, type Rule, type RulesFor } from './rules.js';
import * as rules from './rules.js';

/** Options for one acquisition. Options set on `LockModule` replace the defaults stated here. */
export interface AcquireOptions {
  /**
   * The lock mode. `shared` admits any number of shared holders but no exclusive one, as in a read-write lock. Cannot
   * be combined with `permits`. Default `exclusive`.
   *
   * Readers of one process with the same `ttl` and `renew`, and without `minHold`, can share one lease within the
   * limits of `handOff`. `inspect()` counts them as one holder.
   */
  readonly mode?: 'exclusive' | 'shared';
  /**
   * The maximum number of concurrent holders, which makes the key a semaphore. If callers set different numbers, the
   * smaller one applies while any of its holders has the key. Default 1.
   *
   * Each change reads all holders, so a few hundred are practical, but not thousands. On PostgreSQL and MySQL, many
   * waits that time out can fill the store's pool, and delay other locks: raise `maxConnections`.
   */
  readonly permits?: number;
  /**
   * The lease time: how long the lock remains after its process crashes. It does not limit the duration of the work. At
   * least 10 ms. Default 30 s, but 70 s on Redis Sentinel and Cluster, and 60 s on MongoDB.
   *
   * On ZooKeeper, `sessionTimeout` applies after a crash. On etcd, give all calls for a key the same `ttl`: a caller
   * that takes the place of one that has timed out inherits its `ttl`, which may be shorter.
   */
  readonly ttl?: Duration;
  /**
   * Whether the lease is renewed while the lock is held. If `false`, the lock expires after `ttl`, on every store. A
   * shutdown still releases it earlier, unless you use `minHold` or `lock.detach()`. Default `true`.
   */
  readonly renew?: boolean;
  /**
   * The maximum time to wait for the lock, including requests to the store. Default 5 s, or up to 5 min for a decorated
   * event handler. A call can exceed it while Redis waits for a replica, and by a tenth (up to 250 ms) if it has
   * several keys.
   *
   * `0` makes one attempt. It can fail although no callback runs: a call with several keys briefly takes those that are
   * free, and a call that has timed out stays in the store's queue for a few round trips.
   */
  readonly wait?: Duration;
  /**
   * The maximum time for which the lock is kept, so that a hung callback cannot hold it forever. The key is then freed
   * and `lock.signal` aborts, but the callback is not interrupted. Like `minHold`, it counts from when all keys are
   * held. Default `Infinity`.
   */
  readonly maxHold?: Duration;
  /**
   * The minimum time for which the key stays locked after acquisition, even if it is released earlier. Must not exceed
   * `maxHold`. Default 0.
   *
   * etcd and ZooKeeper free the key when the process stops, so they refuse it without `allowDataLoss: true`.
   */
  readonly minHold?: Duration;
  /**
   * How many callers in this process may queue for the key behind the first one. Further calls are treated as contended
   * at once, or as unavailable if the store is failing. A good value is the number of calls that one process completes
   * in a second. Default `Infinity`.
   */
  readonly maxWaiters?: number;
  /** The name of the store, if the module has several. Default: its default store. */
  readonly store?: string;
  /**
   * The purpose of the lock. Default `efficiency`.
   *
   * - `efficiency`: a rare overlap is acceptable, or is rejected by the resource.
   * - `correctness`: holders must never overlap. The store must survive a failover, issue fencing tokens and reach
   *   other hosts, as etcd and ZooKeeper do. Any other fails the start-up if a decorator or the module sets this, and
   *   otherwise the call.
   */
  readonly guarantee?: 'efficiency' | 'correctness';
  /**
   * The pattern of the key, such as `'order:<id>'`. Events, metrics and traces group locks by it, so it must be a
   * constant. Default: the template of a decorator.
   */
  readonly template?: string;
  /**
   * Whether the lock ends with its own work. Otherwise, an exclusive lock lasts until the transaction around it ends,
   * so that the next holder sees its writes. Default `false`.
   *
   * It also skips the checks of a lock in a transaction, such as that of the isolation level. Set it only if the lock
   * protects nothing that the transaction reads or writes, or in tests that run in one transaction and roll it back.
   */
  readonly ignoreTransaction?: boolean;
  /**
   * Whether the transaction may have a snapshot that is older than the lock, and so can hide the previous holder's
   * writes. The lock still lasts until the commit. Default `false`.
   *
   * That is safe if the transaction reads the protected data only with `FOR UPDATE`, or if all writers of that data are
   * `SERIALIZABLE`.
   */
  readonly ignoreSnapshot?: boolean;
  /** A signal that cancels the wait. The call then rejects with the signal's `reason`. */
  readonly signal?: AbortSignal;
}

/** The argument of an `onContended` function. */
export interface ContendedInfo {
  /** The keys that the call requested. */
  readonly keys: readonly string[];
  /** The label of the holding process, if the store reports it. */
  readonly holder: string | undefined;
  /** The time spent waiting, in milliseconds. */
  readonly waited: number;
  /** The error that `onContended: 'throw'` would have thrown. */
  readonly error: LockContendedError;
}

/**
 * The action to take when the key does not become free within `wait`. An outage always throws.
 *
 * - `throw`: the call fails with `LockContendedError`.
 * - `skip`: the callback does not run, and the call returns `undefined`, an empty stream or an empty response.
 * - A function: its result is returned in place of the callback's.
 *
 * A route, a resolver or a unary gRPC method fails if its Observable is empty. If it returns that of a service that can
 * be skipped, add `defaultIfEmpty()`.
 */
export type OnContended = 'throw' | 'skip' | ((info: ContendedInfo) => unknown);

/** Options for running a callback or a decorated method under a lock. */
export interface LockOptions extends Omit<AcquireOptions, 'template'> {
  /** See {@link AcquireOptions.template}. With several keys: one for all, or one per key. */
  readonly template?: string | readonly string[];
  /** The action to take when the key does not become free within `wait`. Default `throw`. */
  readonly onContended?: OnContended;
  /**
   * The effect of a lost lock, besides aborting `lock.signal`. Default `rollback`.
   *
   * - `rollback`: a transaction that keeps the lock, or runs under it, fails with `LockLostError` instead of
   *   committing, unless `maxHold` has ended the lock. The code after `acquire()` does not count as running under it.
   * - `report`: such a transaction commits.
   * - `throw`: like `rollback`, even after `maxHold`. Any call whose callback succeeded also fails with
   *   `LockLostError`, which carries the `result`.
   */
  readonly onLost?: 'rollback' | 'report' | 'throw';
  /**
   * Whether the call, or its transaction, waits for the release. `false` saves a round trip and keeps the exclusion,
   * but another process that tries at once with `wait: 0` is often refused. Default `true`.
   */
  readonly awaitRelease?: boolean;
  /**
   * Whether a nested call runs under the lock that its async call chain holds, instead of queueing behind it. Set it on
   * the inner call. Default `false`.
   *
   * The time limits of the outer lock apply, and the key is released when both calls have ended. The subscribers of a
   * returned Observable run outside the lock, so their calls are not nested.
   */
  readonly reentrant?: boolean;
  /**
   * Whether to lock at all. `false` runs the callback without a lock, for tests and emergencies, and
   * `lock.fencingToken` then throws. A module with `false` needs no store. Default `true`.
   */
  readonly enabled?: boolean;
}

/** Validated {@link LockOptions}, with all defaults applied and durations in milliseconds. */
export interface ResolvedLockOptions {
  /** Combines the options `mode` and `permits`. */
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
export const ACQUIRE_OPTION_NAMES = LOCK_OPTION_NAMES.filter((name) => !CALLBACK_OPTION_NAMES.includes(name));

/** Validates `given` and merges it over `base`. */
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

/** Separates the `(options?, callback)` arguments of `withLock()` and similar methods. */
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
