import type { LoggerService } from '@nestjs/common';
import type { Clock, RecordState, RecordStore, RecordWatch, Timer } from '../core/contract/index.js';
import type { Activity } from '../core/engine/grace-period.js';
import {
  detailOf,
  IdempotencyConflictError,
  IdempotencyMismatchError,
  isRetryable,
  isUnsent,
  LockShutdownError,
  LockUnavailableError,
} from '../core/errors/index.js';
import { backoff, jitter } from '../utils/backoff.js';
import { throttledLog } from '../utils/throttled-log.js';
import { WakeSignal } from '../utils/wake-signal.js';

const POLL_BACKOFF = { initial: 20, max: 250 };
/** The poll interval with notifications: one can be lost, and a crashed process sends none. */
const FALLBACK_POLL_MS = 1_000;

/** A call that either runs its callback or receives the result of an earlier run. */
export interface Call {
  /** The key for error messages. */
  readonly key: string;
  readonly owner: string;
  readonly fingerprint: string;
  /** The lease time in milliseconds. */
  readonly lockTtl: number;
  /** How long to wait for a run in flight, in milliseconds. With `0` the call fails at once. */
  readonly wait: number;
  readonly signal?: AbortSignal | undefined;
  /** Removes the call's lease in the background, and retries while the store is unavailable. */
  readonly abandon: () => void;
}

type Turn =
  /** The call holds the lease, and calls `end` to admit the next one. */
  { readonly state: 'acquired'; readonly end: () => void } | Extract<RecordState, { readonly state: 'completed' }>;

interface Waiter extends Activity {
  readonly call: Call;
  readonly since: number;
  /** The timeout, set once the call is known to wait. */
  timer?: Timer | undefined;
  readonly abort: () => void;
  resolve(turn: Turn): void;
  reject(reason: unknown): void;
}

/**
 * The calls of one process for one key, in arrival order. Only the first polls the store, and a completed record serves
 * all of them. If a run leaves no record, the next call takes its turn.
 */
export class CallQueue {
  readonly #waiters = new Set<Waiter>();
  #serving = false;
  /** The fingerprint of the run in flight; `undefined` while a store request is pending. */
  #running: string | undefined;
  /** The sleep between polls. */
  readonly #wakeSignal: WakeSignal;

  /** @param onEmpty called when the last call has left; the queue must not be used afterwards */
  constructor(
    private readonly clock: Clock,
    private readonly records: RecordStore,
    private readonly key: string,
    private readonly onEmpty: () => void,
    private readonly reportOutage: ReportOutage,
  ) {
    this.#wakeSignal = new WakeSignal({ clock, keepAlive: true });
  }

  get waiters(): Activity[] {
    return [...this.#waiters];
  }

  /** Resolves when the call may run its callback, or the key has a completed record. */
  join(call: Call): Promise<Turn> {
    return new Promise((resolve, reject) => {
      const abort = (): void => this.#reject(waiter, call.signal?.reason);
      const interrupt = (): void => this.#reject(waiter, new LockShutdownError(call.key));
      const waiter: Waiter = { call, since: this.clock.now(), isRunningWork: false, abort, interrupt, resolve, reject };
      call.signal?.addEventListener('abort', abort);
      this.#waiters.add(waiter);
      this.#check(waiter);
      if (!this.#serving) void this.#serve();
    });
  }

  /** Serves waiters until none is left. Never rejects. */
  async #serve(): Promise<void> {
    this.#serving = true;
    let watch: RecordWatch | undefined;
    let polls = 0;
    try {
      for (let [next] = this.#waiters; next !== undefined; [next] = this.#waiters) {
        this.#wakeSignal.reset();
        this.#running = undefined;
        const isPushed = watch?.live ?? false;
        const found = await this.#acquire(next.call);
        if (found === undefined) continue;
        if (found.state === 'acquired') {
          await this.#run(next);
          polls = 0;
          continue;
        }
        if (found.state === 'completed') this.#replay(found);
        this.#setRunning(found.fingerprint);
        if (this.#waiters.size === 0) break;
        watch ??= this.records.watch?.(this.key, () => this.#wakeSignal.notify());
        await this.#wakeSignal.sleep(isPushed ? jitter(FALLBACK_POLL_MS) : backoff(polls, POLL_BACKOFF));
        polls += 1;
      }
      this.onEmpty();
    } catch (error) {
      this.onEmpty();
      for (const waiter of this.#waiters) this.#reject(waiter, this.reportOutage(this.records, waiter.call.key, error));
    } finally {
      watch?.stop();
    }
  }

  /**
   * Returns `undefined` if the request has failed after its caller was aborted, which says nothing about the next one.
   */
  async #acquire({ owner, fingerprint, lockTtl, signal, abandon }: Call): Promise<RecordState | undefined> {
    try {
      return await this.records.acquire(this.key, owner, fingerprint, lockTtl, signal);
    } catch (error) {
      // The store may have granted the lease even though its reply was lost.
      if (!isUnsent(error)) abandon();
      if (signal?.aborted) return undefined;
      throw error;
    }
  }

  /** Resolves when the waiter's run has ended. */
  async #run(waiter: Waiter): Promise<void> {
    if (!this.#waiters.has(waiter)) {
      // The call was aborted while the request was in flight.
      await this.records.release(this.key, waiter.call.owner).catch(waiter.call.abandon);
      return;
    }
    this.#remove(waiter);
    const ended = new Promise<void>((end) => waiter.resolve({ state: 'acquired', end }));
    this.#setRunning(waiter.call.fingerprint);
    await ended;
  }

  /** Resolves the waiters whose fingerprint matches the record. */
  #replay(found: Exclude<Turn, { readonly state: 'acquired' }>): void {
    for (const waiter of this.#waiters) {
      if (waiter.call.fingerprint !== found.fingerprint) continue;
      this.#remove(waiter);
      waiter.resolve(found);
    }
  }

  #setRunning(fingerprint: string): void {
    this.#running = fingerprint;
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  /**
   * Rejects a waiter whose fingerprint differs or whose wait has expired, and otherwise starts its timeout. Does
   * nothing while a store request is pending, because that may grant the key to this waiter.
   */
  #check(waiter: Waiter): void {
    if (this.#running === undefined) return;
    const { call, since } = waiter;
    const waited = this.clock.now() - since;
    if (call.fingerprint !== this.#running) this.#reject(waiter, new IdempotencyMismatchError(call.key));
    else if (waited >= call.wait) this.#reject(waiter, new IdempotencyConflictError(call.key, waited));
    else {
      const onTimeout = (): void => {
        waiter.timer = undefined;
        this.#check(waiter);
      };
      // A caller awaits the outcome, so this timer keeps the process alive.
      waiter.timer ??= this.clock.after(call.wait - waited, onTimeout, true);
    }
  }

  #reject(waiter: Waiter, reason: unknown): void {
    this.#remove(waiter);
    waiter.reject(reason);
  }

  #remove(waiter: Waiter): void {
    this.#waiters.delete(waiter);
    waiter.timer?.cancel();
    waiter.call.signal?.removeEventListener('abort', waiter.abort);
    if (this.#waiters.size === 0) this.#wakeSignal.notify();
  }
}

/** Logs that a record store has failed a call, and returns the error for the caller. */
export type ReportOutage = (records: RecordStore, key: string, cause: unknown) => LockUnavailableError;

/** Nest does not log an `HttpException`, so without these warnings an outage would leave no trace. */
export function outageReporter(logger: LoggerService): ReportOutage {
  const warn = throttledLog((line) => void logger.warn(line));
  return (records, key, cause) => {
    const detail = `The call for "${key}" did not run: the record store (${records.name}) failed: ${detailOf(cause)}`;
    const error = new LockUnavailableError(detail, { key, cause, retryable: isRetryable(cause) });
    warn(records.name, () => error.detail);
    return error;
  };
}
