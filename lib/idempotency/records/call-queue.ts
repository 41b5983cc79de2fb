import {
  leaseDeadline,
  type Clock,
  type RecordState,
  type RecordWatch,
  type Timer,
} from '../../core/contract/index.js';
import { afterStall, MAX_SILENCE_MS } from '../../core/deadline.js';
import type { Activity } from '../../core/engine/calls/grace-period.js';
import { renewalTime } from '../../core/engine/holding/lease.js';
import { RETRY_BACKOFF } from '../../core/engine/waiting/acquirer.js';
import {
  IdempotencyConflictError,
  IdempotencyMismatchError,
  isRetryable,
  isUnsent,
  LockShutdownError,
  LockStoreError,
} from '../../core/errors/index.js';
import { backoff, jitter } from '../../utils/backoff.js';
import { attachClient } from '../../utils/throttle.js';
import type { WaitGroup } from '../../utils/wait-group.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import type { ReportOutage } from './outage-reporter.js';
import type { RecordBackend } from './record-backend.js';

const POLL_BACKOFF = { initial: 20, max: 250 };
/** The poll interval with notifications: one can be lost, and a crashed process sends none. */
const FALLBACK_POLL_MS = 1_000;
const MAX_SURPLUS_WAIT_MS = 1_000;
/**
 * The fraction of `lockTtl` within which the renewal of a slow grant must be confirmed, which leaves time for the next
 * renewal. A lower limit would refuse every call over a slow link.
 */
const MAX_CONFIRMATION_AGE = 2 / 3;

/**
 * Calls `cancel` once the callback may no longer run, which can be at once, and returns a function that stops watching.
 * It costs much less than an `AbortSignal` for every request.
 */
export type Cancellation = (cancel: (reason: unknown) => void) => () => void;

/** A call that either runs its callback or receives the result of an earlier run. Durations are in ms. */
export interface Call {
  /** The key for error messages. */
  readonly key: string;
  /** The record's key as it was spelled, if that is not canonical. 0.1.0 stored the record there. */
  readonly formerKey: string | undefined;
  readonly owner: string;
  readonly fingerprint: string;
  readonly accepts: (fingerprint: string) => boolean;
  readonly lockTtl: number;
  readonly wait: number;
  readonly maxHold: number;
  readonly maxWaiters: number;
  readonly cancellation: Cancellation | undefined;
  readonly hasClientLeft: (() => boolean) | undefined;
  /** Removes the call's lease in the background, and retries while the store is unavailable. */
  readonly abandon: () => void;
  readonly onRetry: (request: 'acquisition' | 'renewal' | 'completion' | 'release', cause: unknown) => void;
  /** Logs a request that has failed after the call was cancelled. */
  readonly onUnanswered: (cause: unknown) => void;
}

export interface QueueContext {
  readonly clock: Clock;
  readonly reportOutage: ReportOutage;
  /** The active queues. A queue outlasts its last caller while a request is in flight or being cleaned up. */
  readonly serving: WaitGroup;
}

type Grant = Extract<RecordState, { readonly state: 'acquired' }> & { readonly validUntil: number };
type Found = Exclude<RecordState, { readonly state: 'acquired' }> & {
  /** The key of the record, if that is not the queue's. */
  readonly key?: string;
};

export type Turn =
  /**
   * A grant holds the lease until the call runs `end`, which admits the next call. `hasWaited` is true if it has waited
   * for another process.
   */
  (Grant & { readonly end: () => void; readonly hasWaited: boolean }) | Extract<Found, { readonly state: 'completed' }>;

interface QueuedCall extends Activity {
  readonly call: Call;
  readonly since: number;
  /** Whether the queue was full. The call then waits only for the store's next reply, which may be a record. */
  readonly isSurplus: boolean;
  /** Aborted when the call fails, so that the store can drop a request that it has not sent yet. */
  readonly gone: AbortController;
  /** Whether the store may have granted the lease to a request whose reply was lost. */
  hasUnconfirmedRequest?: boolean;
  timer?: Timer | undefined;
  stopWatching?: (() => void) | undefined;
  isCancelled?: boolean;
  resolve(turn: Turn): void;
  reject(reason: unknown): void;
}

/**
 * The calls of one process for one key, in arrival order. Only the first polls the store, and a completed record serves
 * all of them. If a run leaves no record, the next call takes its turn. A failed request is retried with the same owner
 * token until `wait` ends.
 */
export class CallQueue {
  readonly #waiters = new Set<QueuedCall>();
  #serving = false;
  #isRunningHere = false;
  /** The fingerprint of the run in flight; `undefined` while a store request is pending or has failed. */
  #running: string | undefined;
  /** The last time at which a run was known to be in flight. */
  #runningUntil = -Infinity;
  #failure: unknown;
  readonly #wakeSignal: WakeSignal;
  private readonly clock: Clock;

  /** @param onEmpty called when the last call has left; the queue must not be used afterwards */
  constructor(
    private readonly context: QueueContext,
    private readonly backend: RecordBackend,
    private readonly key: string,
    private readonly onEmpty: () => void,
  ) {
    this.clock = context.clock;
    this.#wakeSignal = new WakeSignal({ clock: this.clock, keepAlive: true });
  }

  get waiters(): Activity[] {
    return [...this.#waiters];
  }

  join(call: Call): Promise<Turn> {
    return new Promise((resolve, reject) => {
      const interrupt = (): void => this.#reject(waiter, new LockShutdownError(call.key));
      const [since, gone] = [this.clock.now(), new AbortController()];
      const description = `a waiter for "${call.key}"`;
      const isSurplus = this.#waiters.size + Number(this.#isRunningHere) > call.maxWaiters;
      const waiter: QueuedCall = {
        call,
        description,
        since,
        isSurplus,
        gone,
        isWaiting: true,
        interrupt,
        resolve,
        reject,
      };
      if (call.hasClientLeft) attachClient(gone.signal, call.hasClientLeft);
      this.#waiters.add(waiter);
      this.#limitWait(waiter);
      this.#check(waiter);
      waiter.stopWatching = call.cancellation?.((reason) => {
        waiter.isCancelled = true;
        this.#reject(waiter, reason);
      });
      if (!this.#waiters.has(waiter)) waiter.stopWatching?.();
      if (!this.#serving) void this.#serve();
    });
  }

  /** Never rejects. */
  async #serve(): Promise<void> {
    this.#serving = true;
    this.context.serving.add();
    let watch: RecordWatch | undefined;
    let polls = 0;
    let failures = 0;
    for (let [next] = this.#waiters; next !== undefined; [next] = this.#waiters) {
      this.#wakeSignal.reset();
      if (this.#running !== undefined) this.#runningUntil = this.clock.now();
      this.#running = undefined;
      try {
        if (!this.backend.isOpen) {
          await this.backend.open();
          continue;
        }
        const isPushed = watch?.live ?? false;
        const found = await this.#acquire(next);
        if (found === undefined) continue;
        this.#failure = undefined;
        failures = 0;
        if (found.state === 'acquired') {
          await this.#run(next, found, polls > 0);
          polls = 0;
          continue;
        }
        if (found.state === 'completed') this.#replay(found);
        this.#setRunning(found.fingerprint);
        if (this.#waiters.size === 0) break;
        watch ??= this.backend.store.watch?.(this.key, () => this.#wakeSignal.notify());
        await this.#wakeSignal.sleep(isPushed ? jitter(FALLBACK_POLL_MS) : backoff(polls, POLL_BACKOFF));
        polls += 1;
      } catch (error) {
        this.#onFailure(error);
        if (this.#waiters.has(next)) next.call.onRetry('acquisition', error);
        else if (next.isCancelled) next.call.onUnanswered(error);
        await this.#wakeSignal.sleep(backoff(failures++, RETRY_BACKOFF));
      }
    }
    this.onEmpty();
    watch?.stop();
    this.context.serving.done();
  }

  /** Returns `undefined` if the request has failed after its caller had gone. That must not fail the next caller. */
  async #acquire(waiter: QueuedCall): Promise<Grant | Found | undefined> {
    const { formerKey, owner, fingerprint, lockTtl, abandon } = waiter.call;
    let isGranted = false;
    try {
      let validUntil = leaseDeadline(this.clock.now(), lockTtl);
      const found = await this.backend.acquire(this.key, owner, fingerprint, lockTtl, waiter.gone.signal);
      if (found.state !== 'acquired') return found;
      isGranted = true;
      const former = formerKey && (await this.backend.read(formerKey, owner, lockTtl));
      if (former) {
        await this.backend.release(this.key, owner);
        return { ...former, key: formerKey };
      }
      const isSlow = this.clock.now() > renewalTime(validUntil, lockTtl);
      // After a request without a reply, the lease may date from that request.
      if (this.#waiters.has(waiter) && (isSlow || waiter.hasUnconfirmedRequest))
        validUntil = await this.#confirm(waiter.call);
      return { validUntil, ...found };
    } catch (error) {
      waiter.hasUnconfirmedRequest ||= isGranted || !isUnsent(error);
      if (this.#waiters.has(waiter)) throw error;
      if (waiter.hasUnconfirmedRequest) abandon();
      if (waiter.isCancelled) waiter.call.onUnanswered(error);
      return undefined;
    }
  }

  /** Renews a lease that could expire before its first regular renewal, and returns its deadline. */
  async #confirm({ owner, lockTtl }: Call): Promise<number> {
    const sentAt = this.clock.now();
    const isRenewed = await this.backend.extend(this.key, owner, lockTtl);
    if (isRenewed && this.clock.now() < sentAt + lockTtl * MAX_CONFIRMATION_AGE) return leaseDeadline(sentAt, lockTtl);
    throw new LockStoreError('the lease expired before it was confirmed');
  }

  #onFailure(error: unknown): void {
    this.#failure = error;
    for (const waiter of this.#waiters) {
      const { key, wait } = waiter.call;
      if (wait === 0 || waiter.isSurplus || !isRetryable(error))
        this.#reject(waiter, this.context.reportOutage(this.backend.store, key, error));
    }
  }

  async #run(waiter: QueuedCall, grant: Grant, hasWaited: boolean): Promise<void> {
    if (!this.#waiters.has(waiter)) {
      await this.backend.release(this.key, waiter.call.owner).catch(waiter.call.abandon);
      return;
    }
    this.#remove(waiter);
    const ended = new Promise<void>((end) => waiter.resolve({ end, hasWaited, ...grant }));
    this.#setRunning(waiter.call.fingerprint);
    this.#isRunningHere = true;
    await ended;
    this.#isRunningHere = false;
  }

  #replay(found: Exclude<Turn, { readonly state: 'acquired' }>): void {
    for (const waiter of this.#waiters) {
      if (!waiter.call.accepts(found.fingerprint)) continue;
      this.#remove(waiter);
      waiter.resolve(found);
    }
  }

  #setRunning(fingerprint: string): void {
    this.#running = fingerprint;
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  #check(waiter: QueuedCall): void {
    if (this.#running === undefined) return;
    const { key, wait } = waiter.call;
    if (!waiter.call.accepts(this.#running)) this.#reject(waiter, new IdempotencyMismatchError(key));
    else if (wait === 0 || waiter.isSurplus) this.#reject(waiter, this.#diagnose(waiter));
  }

  /** Surplus calls must not accumulate during an outage either. */
  #limitWait(waiter: QueuedCall): void {
    const { wait } = waiter.call;
    const isFailing = this.#failure !== undefined;
    if (waiter.isSurplus) {
      // Two timers in a row, so that the store still has time to reply if an event-loop stall delays the request.
      const half = Math.min(wait || Infinity, MAX_SURPLUS_WAIT_MS) / 2;
      if (isFailing) this.#reject(waiter, this.#diagnose(waiter));
      else waiter.timer = this.clock.after(half, () => this.#awaitDeadline(waiter, this.clock.now() + half), true);
    } else if (wait > 0) {
      this.#awaitDeadline(waiter, waiter.since + wait);
    } else if (isFailing) {
      // A single attempt must not wait for an earlier call's backoff.
      this.#wakeSignal.notify();
    }
  }

  #awaitDeadline(waiter: QueuedCall, deadline: number): void {
    const left = (): number => deadline - this.clock.now();
    // Node's timers can fire up to 1 ms early.
    const onTimer = (): void => (left() > 0 ? this.#awaitDeadline(waiter, deadline) : this.#timeOut(waiter, deadline));
    // A caller awaits the outcome, so this timer keeps the process alive.
    waiter.timer = this.clock.after(Math.max(1, left()), onTimer, true);
  }

  /**
   * Ends a wait at its timeout. If a reply is outstanding, it first allows for a stall of the event loop. It does so
   * again only if the store has replied since the last time (`deferredAt`), and a newer request is outstanding.
   */
  #timeOut(waiter: QueuedCall, deadline: number, deferredAt = -Infinity): void {
    const now = this.clock.now();
    const isSilent = this.#running === undefined && this.#failure === undefined;
    if (isSilent && Math.max(waiter.since, this.#runningUntil) > deferredAt) {
      const delay = deferredAt === -Infinity ? this.backend.store.replyDelay : 0;
      waiter.timer = afterStall(this.clock, deadline, () => this.#timeOut(waiter, deadline, now), delay);
    } else {
      this.#reject(waiter, this.#diagnose(waiter));
    }
  }

  /** Tells a run in flight from an outage. */
  #diagnose({ call: { key, maxWaiters }, since, isSurplus }: QueuedCall): Error {
    const now = this.clock.now();
    const isRunning = this.#running !== undefined || now - this.#runningUntil < MAX_SILENCE_MS;
    if (isRunning && this.#failure === undefined)
      return new IdempotencyConflictError(key, now - since, isSurplus ? maxWaiters : undefined);
    const silentFor = Math.round(now - Math.max(since, this.#runningUntil));
    const cause =
      this.#failure ?? this.backend.lastOpenError ?? new LockStoreError(`it did not respond within ${silentFor} ms`);
    return this.context.reportOutage(this.backend.store, key, cause);
  }

  #reject(waiter: QueuedCall, reason: unknown): void {
    if (!this.#waiters.has(waiter)) return;
    this.#remove(waiter);
    waiter.gone.abort(reason);
    if (waiter.hasUnconfirmedRequest) waiter.call.abandon();
    waiter.reject(reason);
  }

  #remove(waiter: QueuedCall): void {
    this.#waiters.delete(waiter);
    waiter.timer?.cancel();
    waiter.stopWatching?.();
    if (this.#waiters.size === 0) this.#wakeSignal.notify();
  }
}
