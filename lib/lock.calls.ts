import { endContext } from './engine/async-context.js';
import type { Backend } from './engine/backend.js';
import { HoldSet, LockHandle } from './engine/lock-handle.js';
import type { LockEngine } from './engine/lock.engine.js';
import type { Lock } from './engine/lock.js';
import { KeyRequest, type LockRequest } from './engine/lock.request.js';
import { RunPlan, type CheckResult, type DeferRelease } from './engine/lock.runner.js';
import { checkKey, checkKeys } from './keys/index.js';
import { contendedAnswer, withCheck, type LockBody } from './lock.body.js';
import { requireSupport } from './lock.guarantee.js';
import { inspect, type LockInspection } from './lock.inspection.js';
import {
  checkTemplates,
  LOCK_OPTION_NAMES,
  optionsAndBody,
  resolveOptions,
  type LockOptions,
  type ResolvedLockOptions,
} from './options/index.js';

export type LockDefaults = ResolvedLockOptions & { readonly store: string };

/** Checks what the service was called with, and asks the engine. */
export class LockCalls {
  // Decorators pass the same frozen options at every call: they are looked at once.
  readonly #resolved = new WeakMap<LockOptions, ResolvedLockOptions>();

  constructor(
    readonly engine: LockEngine,
    readonly defaults: LockDefaults,
  ) {}

  /** @param signal ends the wait, beside the options: they stay the same object, which is looked at only once */
  run<T>(
    keys: string | readonly string[],
    options: LockOptions | LockBody<T>,
    body?: LockBody<T>,
    signal?: LockRequest['signal'],
    deferRelease?: DeferRelease,
    checkResult?: CheckResult,
  ): Promise<T> {
    const place = 'withLock()';
    const { given, run } = optionsAndBody<LockOptions, LockBody<T>>(options, body, 'withLock');
    const checked = checkKeys(keys, place);
    const resolved = this.resolve(given, place, LOCK_OPTION_NAMES);
    const backend = this.#backendFor(resolved, place);
    if (!resolved.enabled)
      return this.#runUnlocked(new LockHandle(new HoldSet(backend, [], checked)), withCheck(run, checkResult));
    const { reentrant, onLost } = resolved;
    const template = checkTemplates(resolved.template, checked, place);
    const onContended =
      resolved.onContended === 'throw' ? undefined : contendedAnswer<T>(resolved.onContended, checked);
    signal ??= resolved.signal;
    return this.engine.run(
      new RunPlan(
        backend,
        checked,
        resolved,
        reentrant,
        onLost,
        onContended,
        template,
        signal,
        deferRelease,
        checkResult,
      ),
      run,
    );
  }

  /** For `enabled: false`. */
  async #runUnlocked<T>(lock: Lock, body: LockBody<T>): Promise<T> {
    try {
      return await this.engine.chain.run(lock, [], body);
    } finally {
      endContext();
      void lock.release();
    }
  }

  async acquire(key: string, resolved: ResolvedLockOptions): Promise<Lock> {
    const backend = this.#backendFor(resolved, 'acquire()');
    if (!resolved.enabled) return new LockHandle(new HoldSet(backend, [], [key]));
    const template = checkTemplates(resolved.template, [key], 'acquire()');
    const single = typeof template === 'object' ? template[0] : template;
    const request = new KeyRequest(resolved, key, resolved.wait, true, single, resolved.signal);
    return this.engine.acquireHandle(backend, request);
  }

  async inspect(
    key: string,
    options: { readonly store?: string } | undefined,
    place: string,
  ): Promise<LockInspection | undefined> {
    const checked = checkKey(key, place);
    return inspect(this.engine, this.backend(options, place), checked);
  }

  /** The options with the defaults filled in. @param allowed their names at this place */
  resolve(given: LockOptions | undefined, place: string, allowed: readonly string[]): ResolvedLockOptions {
    if (given === undefined) return this.defaults;
    const known = this.#resolved.get(given);
    if (known !== undefined) return known;
    const resolved = resolveOptions(this.defaults, given, place, allowed);
    if (Object.isFrozen(given)) this.#resolved.set(given, resolved);
    return resolved;
  }

  backend(options: { readonly store?: string } | undefined, place: string): Backend {
    const { store = this.defaults.store } = this.resolve(options, place, ['store']);
    return this.engine.backend(store, place);
  }

  #backendFor(resolved: ResolvedLockOptions, place: string): Backend {
    const backend = this.engine.backend(resolved.store ?? this.defaults.store, place);
    if (resolved.enabled) requireSupport(backend, resolved, place);
    return backend;
  }
}
