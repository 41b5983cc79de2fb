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
  optionError,
  resolveOptions,
  type AcquireOptions,
  type LockOptions,
  type ResolvedLockOptions,
} from '../options/index.js';

export type LockDefaults = ResolvedLockOptions & {
  readonly store: string;
  /** Whether the module has the option `wait`, which then applies to event handlers too. */
  readonly isWaitSet?: boolean;
  /** Whether `enabled: false` has turned the instrumentation off, without the application having chosen that. */
  readonly refusesEnabledLocks?: boolean;
};

/**
 * Set while an idempotent call repeats the work of another process. After a crash, that one's locks can outlast the
 * lease of its record, because each is renewed at its own time.
 */
export const takeover = new AsyncContext<true>();

/** Finite, so that a key that is always overloaded fails visibly. */
export const EVENT_WAIT_MS = 5 * 60_000;

const NOT_INSTRUMENTED =
  'it has enabled: true, but LockModule has enabled: false, and then follows no transaction, so the lock could end before ' +
  'a commit. Set instrument: true in LockModule';

/** What events and transactions add to a call. `currentWait` gives it the wait of an event. */
export type LockControls = Pick<LockCall, 'currentWait' | 'onGranted'>;

type CallControls = LockControls & Pick<BodyCall<unknown>, 'signal' | 'bodySignal' | 'endless' | 'shouldRetry'>;

/**
 * The provider behind `LockService` and the decorators: validates calls, and applies the module's defaults.
 *
 * Like every provider, it has no `#private` members, which cannot be read through the Proxy of an instrumentation.
 */
export class LockRuntime {
  /** The elections that this process has joined, for the inspector. */
  readonly elections = new Map<string, { readonly key: string; readonly store: string }>();
  /** Decorators pass the same frozen options to every call, so they are validated once. */
  private readonly resolved = new WeakMap<LockOptions, ResolvedLockOptions>();

  constructor(
    readonly engine: LockEngine,
    readonly defaults: LockDefaults,
    readonly wallClock = () => Date.now(),
  ) {}

  /** Runs `body` while holding the keys. Throws synchronously for invalid input. */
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

  resolve(given: LockOptions | undefined, callSite: string, allowed?: readonly string[]): ResolvedLockOptions {
    if (given === undefined) return this.defaults;
    if (allowed !== undefined || !Object.isFrozen(given))
      return resolveOptions(this.defaults, given, callSite, allowed);
    const resolved = this.resolved.get(given) ?? resolveOptions(this.defaults, given, callSite);
    this.resolved.set(given, resolved);
    return resolved;
  }

  backend(options: { readonly store?: string } | undefined, callSite: string): Backend {
    const { store = this.defaults.store } = this.resolve(options, callSite, ['store']);
    return this.engine.backend(store, callSite);
  }

  backendFor(options: ResolvedLockOptions, callSite: string): Backend {
    const backend = this.engine.backend(options.store ?? this.defaults.store, callSite);
    if (options.enabled && this.defaults.refusesEnabledLocks) throw optionError(callSite, NOT_INSTRUMENTED);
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
 * The options of a resumed lock. Their defaults are the module's, not those of the detached lock.
 *
 * @experimental It can change in any release.
 */
export type ResumeOptions = Pick<AcquireOptions, 'ttl' | 'renew' | 'maxHold' | 'template'>;

const CALL_SITE = 'resume()';
const OPTION_NAMES: readonly (keyof ResumeOptions)[] = ['ttl', 'renew', 'maxHold', 'template'];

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
