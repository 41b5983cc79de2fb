import { Injectable } from '@nestjs/common';
import { attempt } from './attempt.js';
import type { StoreGuarantees } from './contract/index.js';
import type { LockEngine } from './engine/lock.engine.js';
import { checkListener, type LockEventListener, type LockEventName } from './engine/lock.events.js';
import type { Lock } from './engine/lock.js';
import type { StoreName } from './engine/lock.telemetry.js';
import { LockContendedError } from './errors/index.js';
import { JobRunner } from './jobs/job.runner.js';
import { checkKey } from './keys/index.js';
import { CAMPAIGN_OPTION_NAMES, leaderBody, type CampaignOptions } from './leaders/campaign.js';
import type { LockBody } from './lock.body.js';
import { LockCalls, type LockDefaults } from './lock.calls.js';
import { list, readListOptions, type ListOptions, type LockInspection } from './lock.inspection.js';
import { registerCopy } from './other-copies.js';
import {
  ACQUIRE_OPTION_NAMES,
  LOCK_OPTION_NAMES,
  optionsAndBody,
  UNTIL_RELEASED,
  type AcquireOptions,
  type ContendedInfo,
  type LockOptions,
  type ResolvedLockOptions,
} from './options/index.js';

const SEVERAL_KEYS = 'withLock([key, …], body) takes several, all or none of them.';

/** For other parts of the package, not for users. `undefined` for a stand-in in unit tests. */
export let callsOf: (service: LockService) => LockCalls | undefined;
export let jobsOf: (service: LockService) => JobRunner | undefined;

/** Locks by hand: what people inject. */
@Injectable()
export class LockService {
  readonly #engine: LockEngine;
  readonly #calls: LockCalls;
  readonly #jobs: JobRunner;

  static {
    callsOf = (service) => (#calls in service ? service.#calls : undefined);
    jobsOf = (service) => (#jobs in service ? service.#jobs : undefined);
  }

  /** @internal */
  constructor(engine: LockEngine, defaults: LockDefaults) {
    this.#engine = engine;
    this.#calls = new LockCalls(engine, defaults);
    this.#jobs = new JobRunner(this, (lock, body) => engine.chain.run(lock, [], body));
  }

  /**
   * Takes a key and leaves its release to the caller, best by `await using lock = await locks.acquire(key)`. Prefer
   * {@link withLock}, which cannot forget.
   *
   * @throws LockContendedError when somebody else kept it for longer than `wait`
   * @throws LockUnavailableError when the store did not answer
   * @throws LockKeyError, LockOptionsError for bad input; LockReentrancyError when the call chain holds the key already
   */
  async acquire(key: string, options?: AcquireOptions): Promise<Lock> {
    const checked = checkKey(key, 'acquire()', SEVERAL_KEYS);
    return this.#calls.acquire(checked, this.#calls.resolve(options, 'acquire()', ACQUIRE_OPTION_NAMES));
  }

  /** Takes a key if it is free: like {@link acquire}, but `null` when somebody else has it, and without waiting unless `wait` says so. */
  async tryAcquire(key: string, options?: AcquireOptions): Promise<Lock | null> {
    const resolved = this.#calls.resolve(
      { ...options, wait: options?.wait ?? 0 },
      'tryAcquire()',
      ACQUIRE_OPTION_NAMES,
    );
    try {
      return await this.#calls.acquire(checkKey(key, 'tryAcquire()', SEVERAL_KEYS), resolved);
    } catch (error) {
      if (error instanceof LockContendedError) return null;
      throw error;
    }
  }

  /**
   * Runs `body` while holding the key, or all of several keys, and answers what it returns. Whatever happens to the
   * lock, the body's own result or error is what comes out, unless `onLost: 'throw'`.
   *
   * @throws LockContendedError when somebody else kept a key for longer than `wait` (see `onContended`)
   * @throws LockUnavailableError when the store did not answer
   * @throws LockKeyError, LockOptionsError for bad input; LockReentrancyError when the call chain holds a key already
   */
  withLock<T>(keys: string | readonly string[], body: LockBody<T>): Promise<T>;
  withLock<T>(
    keys: string | readonly string[],
    options: LockOptions & { onContended: 'skip' },
    body: LockBody<T>,
  ): Promise<T | undefined>;
  withLock<T, F>(
    keys: string | readonly string[],
    options: LockOptions & { onContended: (info: ContendedInfo) => F },
    body: LockBody<T>,
  ): Promise<T | Awaited<F>>;
  withLock<T>(keys: string | readonly string[], options: LockOptions, body: LockBody<T>): Promise<T>;
  withLock<T>(keys: string | readonly string[], options: LockOptions | LockBody<T>, body?: LockBody<T>): Promise<T> {
    // Not `async`, which makes two promises more at every call.
    return attempt(() => this.#calls.run(keys, options, body));
  }

  /**
   * The innermost lock that the present call chain runs under, of `key` if one is given. Only bodies of {@link withLock}
   * and of decorated methods count; a lock from {@link acquire} belongs to no chain. A lock that is lost stays its body's
   * current one: `current()?.throwIfLost()` throws.
   */
  current(key?: string): Lock | undefined {
    return this.#engine.chain.current(key);
  }

  /**
   * Waits until this process leads, then runs `body` and answers what it returns. The leader steps down when `body` has ended; the next in
   * the queue leads then. `lock.signal` aborts when the lock is lost, and when the application begins to shut down: `body` should end soon.
   *
   * For a provider that leads for as long as the application lives there is `@LeaderElection()`.
   *
   * @param key the name of the election. It is the key of a lock: use another one for other locks
   * @param options as of {@link acquire}; `wait` is `Infinity` unless it is set
   * @throws LockShutdownError when the application shuts down while it waits; the reason of `options.signal` when that aborts
   */
  campaign<T>(key: string, options: CampaignOptions, body: LockBody<T>): Promise<T>;
  campaign<T>(key: string, body: LockBody<T>): Promise<T>;
  async campaign<T>(key: string, options: CampaignOptions | LockBody<T>, body?: LockBody<T>): Promise<T> {
    const place = 'campaign()';
    const { given, run } = optionsAndBody<CampaignOptions, LockBody<T>>(options, body, 'campaign');
    const all = { ...UNTIL_RELEASED, template: key, ...given, wait: given?.wait ?? Infinity };
    this.#calls.resolve(all, place, CAMPAIGN_OPTION_NAMES);
    return this.withLock(checkKey(key, place), all, leaderBody(this.#engine, run));
  }

  /** Who leads, in whichever process, or `undefined` when nobody does. @throws LockUnavailableError when the store did not answer */
  leader(key: string, options?: { readonly store?: string }): Promise<LockInspection | undefined> {
    return this.#calls.inspect(key, options, 'leader()');
  }

  /** Who holds a key, or `undefined` when it is free. @throws LockUnavailableError when the store did not answer */
  inspect(key: string, options?: { readonly store?: string }): Promise<LockInspection | undefined> {
    return this.#calls.inspect(key, options, 'inspect()');
  }

  /**
   * The keys that are held now, in any order: with `prefix`, those that begin with it. Some stores cut keys after 1,000 characters.
   *
   * @throws LockOptionsError when the store cannot list its keys; LockUnavailableError when it did not answer
   */
  async list(options: ListOptions = {}): Promise<LockInspection[]> {
    const { store, ...request } = readListOptions(options);
    return list(this.#engine, this.#calls.backend({ store }, 'list()'), request);
  }

  /**
   * Takes a key away from its holder, for an operator who knows that the holder is gone. A holder that is not
   * gone is notified at its next renewal.
   *
   * @returns whether anybody held it
   * @throws LockUnavailableError when the store did not answer
   */
  async forceRelease(key: string, options?: { readonly store?: string }): Promise<boolean> {
    const checked = checkKey(key, 'forceRelease()');
    const backend = this.#calls.backend(options, 'forceRelease()');
    return this.#engine.forceRelease(backend, checked);
  }

  /** What a lock that is taken with `options` goes by: the defaults filled in, durations in ms. */
  options(options?: LockOptions): ResolvedLockOptions & { readonly store: string } {
    const resolved = this.#calls.resolve(options, 'options()', LOCK_OPTION_NAMES);
    return { ...resolved, store: resolved.store ?? this.#calls.defaults.store };
  }

  /** What this process is called as a holder: the module's option `instance`, or host name and process id. */
  get instance(): string {
    return this.#engine.label;
  }

  /** The stores of the module. */
  stores(): readonly StoreName[] {
    return this.#engine.stores;
  }

  /** What a store promises. */
  guarantees(options?: { readonly store?: string }): StoreGuarantees {
    return this.#calls.backend(options, 'guarantees()').store.guarantees;
  }

  /**
   * Listens to what happens to locks. A listener that throws breaks nothing.
   *
   * @returns a function that ends the subscription
   */
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void {
    checkListener(event, listener);
    return this.#engine.events.on(event, listener);
  }
}

registerCopy(LockService);
