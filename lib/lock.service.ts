import { Injectable } from '@nestjs/common';
import type { StoreGuarantees } from './core/contract/index.js';
import { markManualLock } from './core/engine/calls/admission.js';
import type { Lock, LockBody } from './core/engine/holding/lock.js';
import type { LockEventListener, LockEventName } from './core/engine/reporting/lock-events.js';
import { LockContendedError } from './core/errors/index.js';
import { checkKey, checkKeys } from './core/keys/index.js';
import {
  ACQUIRE_OPTION_NAMES,
  optionsAndBody,
  type AcquireOptions,
  type ContendedInfo,
  type LockOptions,
} from './core/options/index.js';
import { Campaign, type CampaignOptions } from './core/runtime/campaign.js';
import { inspect, list, readListOptions, type ListOptions, type LockInspection } from './core/runtime/inspection.js';
import { resume, type LockRuntime, type ResumeOptions } from './core/runtime/lock-runtime.js';
import { currentTick, type CurrentTick } from './jobs/claims/job-run.js';
import { listJobs, OperatedJob, type JobStatus } from './jobs/job-operations.js';
import { readScheduledAt, type RunJobOptions } from './jobs/job-options.js';
import { JobRunner } from './jobs/job-runner.js';
import { admitLock } from './nest/admit-lock.js';
import { refusingStreams } from './nest/decorators/promised-stream.js';

const SEVERAL_KEYS = 'To lock several keys together, use withLock([key, …], callback).';

/** Acquires, inspects and releases distributed locks. */
@Injectable()
export class LockService {
  /** @internal */
  declare readonly runtime: LockRuntime;

  /** @internal */
  constructor(runtime: LockRuntime) {
    // Keeps the internals out of logs and snapshots. A `#private` field could not be read through an instrumentation's
    // Proxy.
    Object.defineProperty(this, 'runtime', { value: runtime, enumerable: false });
  }

  /**
   * Acquires a key that the caller must release. Prefer {@link withLock}, which releases it when the work has ended.
   * With `await using lock = await locks.acquire(key)`, write `return await`: a plain `return this.charge(id)` releases
   * the lock before the charge has ended. A key that is acquired in a transaction stays locked until that has ended.
   *
   * Keep a reference to the lock: once it has been garbage-collected, it expires. If it lasts as long as the
   * application, release it in `onModuleDestroy()`. Otherwise it delays `onApplicationShutdown()` by `shutdownTimeout`.
   *
   * @throws LockContendedError if another owner holds the key for longer than `wait`
   * @throws LockReentrancyError if that owner is the caller's own async call chain
   * @throws LockUnavailableError if the store fails or does not reply within `wait`
   * @throws LockKeyError, LockOptionsError for invalid input
   */
  async acquire(key: string, options?: AcquireOptions): Promise<Lock> {
    return acquire(this.runtime, key, options, 'acquire()');
  }

  /** Like {@link acquire}, but returns `null` if the key is held, even by the caller. `wait` defaults to 0. */
  async tryAcquire(key: string, options?: AcquireOptions): Promise<Lock | null> {
    try {
      return await acquire(this.runtime, key, { ...options, wait: options?.wait ?? 0 }, 'tryAcquire()');
    } catch (error) {
      if (error instanceof LockContendedError) return null;
      throw error;
    }
  }

  /**
   * Takes over a lock from `lock.detach()`, in any process that uses the same store under the same name. The caller
   * must release it, or detach it again. The lock gets a new lease and a larger fencing token. The call does not wait:
   * it sends one request for each key.
   *
   * After `LockUnavailableError`, try the same handle again: it succeeds, or throws `LockLostError`. If the first of
   * several keys is lost, the others stay taken until they expire, because a concurrent call may be resuming them. A
   * failover that loses recent writes can undo this call, and the handle is then valid again.
   *
   * @throws LockLostError if the lock has expired or was released, if the handle was already resumed, or if
   *   release 0.1.0 locked an ID only in upper case
   * @throws LockUnavailableError if the store does not reply. The handle may be spent, in which case the lock is
   *   released
   * @throws LockOptionsError for a malformed handle, or a store that cannot pass locks between processes
   * @experimental It can change in any release.
   */
  resume(handle: string, options?: ResumeOptions): Promise<Lock> {
    return resume(this.runtime, handle, options);
  }

  /**
   * Runs `body` while holding one key, or all of several keys, and returns its result. A loss of the lock does not
   * change the body's result or error, unless `onLost` is `'throw'`. In a transaction, an exclusive lock lasts until
   * the commit or rollback.
   *
   * If the store does not reply to the release, the result is returned once that request has timed out.
   *
   * With `onContended: 'skip'`, a skipped call counts as done for an idempotent call around it.
   *
   * @throws LockContendedError if another owner holds a key for longer than `wait` (see `onContended`)
   * @throws LockReentrancyError if that owner is the caller's own async call chain (see `reentrant`)
   * @throws LockUnavailableError if the store fails or does not reply within `wait`
   * @throws LockLostError if a key is lost before the body starts, or a reentrant call finds its ancestor's lock lost
   * @throws LockOptionsError if `body` returns an Observable or an async generator, which can run after the release.
   *   A Subject is allowed, and so is the result of `ClientProxy.emit()` without `pipe()`
   * @throws LockOptionsError in a transaction with `REPEATABLE READ`, whose snapshot can be older than the lock
   * @throws LockKeyError, LockOptionsError for invalid input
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
  withLock<T>(keys: string | readonly string[], options: LockOptions | undefined, body: LockBody<T>): Promise<T>;
  withLock<T>(
    keys: string | readonly string[],
    options: LockOptions | LockBody<T> | undefined,
    body?: LockBody<T>,
  ): Promise<T> {
    return Promise.try(() => {
      const { given, run } = optionsAndBody<LockOptions, LockBody<T>>(options, body, 'withLock');
      const callSite = 'withLock()';
      const use = { keys: checkKeys(keys, callSite), options: given, callSite };
      return admitLock(this.runtime, use, (controls, watched) =>
        this.runtime.withLock(use.keys, given, watched(refusingStreams(run, callSite)), controls),
      );
    });
  }

  /**
   * Runs one tick of a job on the first instance that claims it. This is `@OnOneInstance()` for jobs that are named at
   * run time. In a `CronJob` that you create yourself, catch its errors: not every version of `cron` handles them.
   *
   * With `catchUp` or `retries`, `body` also runs for earlier ticks and for retries, which {@link currentTick} tells
   * apart. The call then ends when its tick has succeeded or has no retry left, at a pause or a shutdown, or when a
   * later call takes over a tick that still waits. While the job is paused or has failed ticks, the process keeps the
   * latest `body`, and calls it after {@link resumeJob} or {@link rerunJob}.
   *
   * @returns the result of `body`, or `undefined` if this call skipped the tick
   * @throws LockUnavailableError if the store fails until `maxDelay` after the scheduled time
   * @throws LockOptionsError if `body` returns an Observable or an async generator, as for {@link withLock}
   * @throws LockKeyError, LockOptionsError for invalid input, such as a tick that is more than `maxClockSkew` ahead
   */
  async runJob<T>(key: string, options: RunJobOptions, body: () => T | Promise<T>): Promise<T | undefined> {
    const { given, run } = optionsAndBody<RunJobOptions, typeof body>(options, body, 'runJob');
    return JobRunner.of(this.runtime).runJob(key, given, refusingStreams(run, 'runJob()'));
  }

  /**
   * Returns whether a durable job is paused, and its failed ticks. Like the next three methods, it works in any
   * process, and finds the job in whichever store has it.
   *
   * @throws LockOptionsError if no durable job has the key
   * @throws LockUnavailableError if the store fails or does not reply
   */
  async inspectJob(key: string, options?: { readonly store?: string }): Promise<JobStatus> {
    return (await OperatedJob.find(this.runtime, key, options, 'inspectJob()')).status();
  }

  /**
   * Asks for one more run of a failed tick, and does not wait for it. An instance that has the job starts it within
   * seconds, or after the job's current run or pause. A success removes the tick from the list. A failure is not
   * retried.
   *
   * @throws LockOptionsError if {@link inspectJob} does not list the tick
   */
  async rerunJob(key: string, scheduledAt: number | Date, options?: { readonly store?: string }): Promise<void> {
    const tick = readScheduledAt(scheduledAt, 'rerunJob()');
    await (await OperatedJob.find(this.runtime, key, options, 'rerunJob()')).rerun(tick, 'rerunJob()');
  }

  /**
   * Keeps all instances from starting the ticks, retries and reruns of a durable job, also after a deploy. A run that
   * has started goes on, and so do direct calls of the method.
   */
  async pauseJob(key: string, options?: { readonly store?: string }): Promise<void> {
    await (await OperatedJob.find(this.runtime, key, options, 'pauseJob()')).pause();
  }

  /** Ends a pause. The ticks that it has missed run as far as the job's `catchUp` reaches. */
  async resumeJob(key: string, options?: { readonly store?: string }): Promise<void> {
    await (await OperatedJob.find(this.runtime, key, options, 'resumeJob()')).resume();
  }

  /**
   * Lists the durable jobs that are paused or have failed ticks, at most `limit` of them (default 100). It costs as
   * much as {@link list}. Without `store`, it looks in all stores.
   */
  async listJobs(options: ListOptions = {}): Promise<JobStatus[]> {
    return listJobs(this.runtime, readListOptions(options, 'listJobs()'));
  }

  /** Returns the tick for which the current async call chain runs a job, or `undefined` outside a scheduled run. */
  currentTick(): CurrentTick | undefined {
    return currentTick.get();
  }

  /**
   * Returns the innermost lock that the current async call chain holds, or its lock on `key` if one is given. Returns
   * `undefined` if there is none.
   *
   * Only locks from {@link withLock} and decorated methods count; a lock from {@link acquire} belongs to no call chain.
   * A lost lock is still returned, so `current()?.throwIfLost()` detects the loss.
   */
  current(key?: string): Lock | undefined {
    return this.runtime.engine.chain.current(key);
  }

  /**
   * Waits until this process is elected leader, then runs `body` and returns its result. The term ends, and
   * `lock.signal` aborts, when `body` finishes or calls `lock.release()`, when the lock is lost, or when shutdown
   * begins.
   *
   * For a provider that campaigns for the lifetime of the application, use `@LeaderElection()`.
   *
   * @param key the name of the election. It is also the lock key, so do not use it for other locks.
   * @param options as for {@link acquire}, except that `wait` defaults to `Infinity`, and `template` to the key
   * @throws LockShutdownError if the application shuts down during the wait
   * @throws the `reason` of `options.signal` if it aborts during the wait
   * @throws LockOptionsError if `body` returns an Observable or an async generator, as for {@link withLock}
   */
  campaign<T>(key: string, options: CampaignOptions | undefined, body: LockBody<T>): Promise<T>;
  campaign<T>(key: string, body: LockBody<T>): Promise<T>;
  async campaign<T>(key: string, options: CampaignOptions | LockBody<T> | undefined, body?: LockBody<T>): Promise<T> {
    const { given, run } = optionsAndBody<CampaignOptions, LockBody<T>>(options, body, 'campaign');
    const checked = refusingStreams(run, 'campaign()');
    return new Campaign(this.runtime, key, given, 'campaign()').run((lock) => checked(lock));
  }

  /**
   * Returns the holders and waiters of a key, or `undefined` if the key is free. For the key of an election, the holder
   * is the leader.
   *
   * @throws LockUnavailableError if the store fails or does not reply
   */
  async inspect(key: string, options?: { readonly store?: string }): Promise<LockInspection | undefined> {
    const checked = checkKey(key, 'inspect()');
    return inspect(this.runtime.engine, this.runtime.backend(options, 'inspect()'), checked);
  }

  /**
   * Lists the keys that are currently held, in no particular order, and at most `limit` of them (default 100). The
   * claims of jobs are not locks, and are not listed. Some stores truncate keys to 1,000 characters.
   *
   * It may examine every held key, so keep it out of the request path. Redlock does not support it.
   *
   * @throws LockOptionsError if the store cannot list its keys
   * @throws LockUnavailableError if the store fails or does not reply
   */
  async list(options: ListOptions = {}): Promise<LockInspection[]> {
    const { store, ...request } = readListOptions(options);
    return list(this.runtime.engine, this.runtime.backend({ store }, 'list()'), request);
  }

  /**
   * Releases a key regardless of who holds it. This is for an operator who knows that the holder is gone. A holder that
   * is still running learns of the loss by its next renewal.
   *
   * Until then, that holder can still pass the lock to callers in its process, with fencing tokens that are smaller
   * than the new holder's. A call that locks further keys can receive a larger one, so compute a write from a fenced
   * read.
   *
   * The holder's process also keeps refusing calls with `wait: 0`, even if only a `minHold` is left. It learns of the
   * release about a second after one of its calls has asked for the key. That takes longer if more than 50 of its keys
   * are contended.
   *
   * @returns whether the key was held
   * @throws LockUnavailableError if the store fails or does not reply
   */
  async forceRelease(key: string, options?: { readonly store?: string }): Promise<boolean> {
    const checked = checkKey(key, 'forceRelease()');
    const backend = this.runtime.backend(options, 'forceRelease()');
    return this.runtime.engine.admin.forceRelease(backend, checked);
  }

  /** The label of this process as a holder: the module's `instance` option, or the host name and process id. */
  get instance(): string {
    return this.runtime.engine.label;
  }

  /** Returns the guarantees of the named store, or of the default store. */
  guarantees(options?: { readonly store?: string }): StoreGuarantees {
    return this.runtime.backend(options, 'guarantees()').store.guarantees;
  }

  /**
   * Subscribes to a lock event. An error thrown by the listener is logged, and does not affect the lock.
   *
   * @returns a function that unsubscribes
   * @throws LockOptionsError if the event is unknown, or `listener` is not a function
   */
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void {
    return this.runtime.engine.events.on(event, listener);
  }
}

function acquire(
  runtime: LockRuntime,
  key: string,
  options: AcquireOptions | undefined,
  callSite: 'acquire()' | 'tryAcquire()',
): Promise<Lock> {
  const checked = checkKey(key, callSite, SEVERAL_KEYS);
  const resolved = runtime.resolve(options, callSite, ACQUIRE_OPTION_NAMES);
  const handlesContention = callSite === 'tryAcquire()';
  const use = { keys: [checked], options: { ...options, reentrant: false, onContended: 'throw' }, callSite } as const;
  const mark = markManualLock();
  return admitLock(runtime, use, (controls) =>
    runtime.engine.acquireHandle(
      { ...runtime.manualCall(checked, resolved, callSite, controls), handlesContention },
      mark,
    ),
  );
}
