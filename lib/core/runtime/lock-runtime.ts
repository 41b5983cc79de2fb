import { AsyncContext } from '../../utils/async-context.js';
import { EXCLUSIVE } from '../contract/index.js';
import { requireSupport, type Backend } from '../engine/backend/backend.js';
import type { BodyCall, LockCall } from '../engine/calls/lock-request.js';
import type { Lock, LockBody } from '../engine/holding/lock.js';
import { decodeHandle, detachedOwner } from '../engine/holding/transfer.js';
import type { LockEngine } from '../engine/lock-engine.js';
import { LockLostError, type LockContendedError } from '../errors/index.js';
import { canonicalKey, checkKeys } from '../keys/index.js';
import {
  checkTemplates,
  resolveOptions,
  type AcquireOptions,
  type LockOptions,
  type ResolvedLockOptions,
} from '../options/index.js';

/** The module's defaults for every lock. */
export type LockDefaults = ResolvedLockOptions & {
  readonly store: string;
  /** Whether the module has the option `wait`, which then applies to event handlers too. */
  readonly isWaitSet?: boolean;
};

/**
 * Set while an idempotent call repeats the work of another process. If that has crashed, its locks can outlast the
 * lease of its record, because each is renewed at its own time.
 */
export const takeover = new AsyncContext<true>();

/** The default wait of an event. It is finite, so that a key that is always overloaded fails visibly. */
export const EVENT_WAIT_MS = 5 * 60_000;

/** What the rules for events and transactions add to a call. With `currentWait`, the call has the wait of an event. */
export type LockControls = Pick<LockCall, 'currentWait' | 'onGranted'>;

type CallControls = LockControls & Pick<BodyCall<unknown>, 'signal' | 'bodySignal' | 'endless' | 'shouldRetry'>;

/**
 * The internal provider behind `LockService` and the decorators: validates calls, applies the module's defaults, and
 * passes them to the engine.
 *
 * Like every provider, it has no `#private` members: instrumentation wraps providers in a Proxy, through which those
 * cannot be read.
 */
export class LockRuntime {
  /** Decorators pass the same frozen options to every call, so they are validated once. */
  private readonly resolved = new WeakMap<LockOptions, ResolvedLockOptions>();

  /** @param wallClock returns the time in ms since the epoch */
  constructor(
    readonly engine: LockEngine,
    readonly defaults: LockDefaults,
    readonly wallClock = () => Date.now(),
  ) {}

  /**
   * Runs `body` while holding the keys.
   *
   * @throws LockKeyError, LockOptionsError synchronously, for invalid input
   */
  withLock<T>(
    givenKeys: string | readonly string[],
    givenOptions: LockOptions | undefined,
    body: LockBody<T>,
    { signal, bodySignal, endless, shouldRetry, currentWait, onGranted }: CallControls = {},
  ): Promise<T> {
    const callSite = 'withLock()';
    const keys = checkKeys(givenKeys, callSite).map(canonicalKey);
    const options = this.resolve(givenOptions, callSite);
    const backend = this.backendFor(options, callSite);
    const extendsWait = takeover.get() && givenOptions?.wait === undefined && !this.defaults.isWaitSet;
    const wait = currentWait ? EVENT_WAIT_MS : options.wait + (extendsWait ? backend.ttlOf(options) : 0);
    const call: BodyCall<T> = {
      backend,
      keys,
      options: wait === options.wait ? options : { ...options, wait },
      template: checkTemplates(options.template, keys, callSite),
      signal: signal ?? options.signal,
      endless,
      shouldRetry,
      currentWait,
      onGranted,
      handlesContention: options.onContended !== 'throw',
      onContended: fallbackFor(options, keys),
      bodySignal,
    };
    return this.engine.run(call, body);
  }

  /** Builds the call for a lock that is released manually. Such a lock is never reentrant. */
  manualCall(key: string, options: ResolvedLockOptions, callSite: string, controls: LockControls = {}): LockCall {
    return {
      ...controls,
      backend: this.backendFor(options, callSite),
      keys: [canonicalKey(key)],
      options: { ...options, reentrant: false, wait: controls.currentWait ? EVENT_WAIT_MS : options.wait },
      template: checkTemplates(options.template, [key], callSite),
      signal: options.signal,
    };
  }

  /**
   * Validates options and merges them with the module's defaults.
   *
   * @param allowed the option names that are valid at `callSite`; default: all
   */
  resolve(given: LockOptions | undefined, callSite: string, allowed?: readonly string[]): ResolvedLockOptions {
    if (given === undefined) return this.defaults;
    if (allowed !== undefined || !Object.isFrozen(given))
      return resolveOptions(this.defaults, given, callSite, allowed);
    const resolved = this.resolved.get(given) ?? resolveOptions(this.defaults, given, callSite);
    this.resolved.set(given, resolved);
    return resolved;
  }

  /** Returns the store that `options` names, or the default store. */
  backend(options: { readonly store?: string } | undefined, callSite: string): Backend {
    const { store = this.defaults.store } = this.resolve(options, callSite, ['store']);
    return this.engine.backend(store, callSite);
  }

  /**
   * Returns the store for a lock.
   *
   * @throws LockOptionsError if it does not exist, or does not support the options
   */
  backendFor(options: ResolvedLockOptions, callSite: string): Backend {
    const backend = this.engine.backend(options.store ?? this.defaults.store, callSite);
    if (options.enabled) requireSupport(backend, options, callSite);
    return backend;
  }
}

function fallbackFor<T>({ onContended }: ResolvedLockOptions, keys: readonly string[]): BodyCall<T>['onContended'] {
  if (onContended === 'throw') return undefined;
  return (error: LockContendedError) => {
    const { holder, waited } = error;
    return (onContended === 'skip' ? undefined : onContended({ keys, holder, waited, error })) as T;
  };
}

/**
 * The options of a resumed lock. The defaults are those of the module, not those of the lock that was detached.
 *
 * @experimental It can change in any release.
 */
export type ResumeOptions = Pick<AcquireOptions, 'ttl' | 'renew' | 'maxHold' | 'template'>;

const CALL_SITE = 'resume()';
const OPTION_NAMES: readonly (keyof ResumeOptions)[] = ['ttl', 'renew', 'maxHold', 'template'];

/** Validates a handle and its options, and takes over the lock. */
export async function resume(runtime: LockRuntime, handle: string, given: ResumeOptions | undefined): Promise<Lock> {
  const { store, keys, secrets } = decodeHandle(handle, CALL_SITE);
  const options = { ...runtime.resolve(given, CALL_SITE, OPTION_NAMES), store, mode: EXCLUSIVE, minHold: 0 };
  const call = {
    backend: runtime.backendFor(options, CALL_SITE),
    keys: checkKeys(keys, CALL_SITE),
    options,
    template: checkTemplates(options.template, keys, CALL_SITE),
  };
  // 0.1.0 locked a key as it was spelled. Without the canonical key, its lock has excluded no caller of this release.
  const exposed = keys.find((key) => !keys.includes(canonicalKey(key)));
  if (exposed !== undefined && options.enabled) {
    throw new LockLostError(exposed, 'release 0.1.0 locked its ID in upper case, so others may have held it since');
  }
  return runtime.engine.resume(call, secrets.map(detachedOwner));
}
