import { onAbort } from '../../../utils/cancellation.js';
import type { Queued } from '../../../utils/fifo.js';
import type { Timer } from '../../contract/index.js';
import { afterStall } from '../../deadline.js';
import {
  LockContendedError,
  LockReentrancyError,
  LockShutdownError,
  LockUnavailableError,
} from '../../errors/index.js';
import type { Backend } from '../backend/backend.js';
import type { Caller } from '../calls/caller.js';
import type { Activity } from '../calls/grace-period.js';
import { limitOf, type LockRequest } from '../calls/lock-request.js';
import type { EngineContext } from '../holding/engine-context.js';
import type { Hold } from '../holding/hold.js';
import type { Lease } from '../holding/lease.js';
import { about, type LockEvents } from '../reporting/lock-events.js';
import type { WaitTrace } from '../reporting/lock-telemetry.js';

const MAX_REFRESH_LEAD_MS = 1_000;
/** How far a call with several keys may exceed its wait. `max` is in ms. */
const EXTRA_TIME = { fraction: 1 / 10, max: 250 };
const NESTED_WAIT_WARNING_MS = 1_000;

const WITHDRAWN = new Error('the call waits for an earlier key');

export type Refusal =
  | {
      readonly kind: 'contended';
      /** Default: the waiter's key. */
      readonly key?: string | undefined;
      readonly holder: string | undefined;
      /** Whether a transaction keeps the key. Known only for a local holder. */
      readonly isKept?: boolean;
      readonly maxWaiters?: number;
      /** The expected rest of `minHold`, in ms. */
      readonly retryIn?: number;
    }
  | { readonly kind: 'unavailable'; readonly cause: unknown; readonly silentFor: number }
  | { readonly kind: 'cancelled'; readonly reason: unknown };

export interface WaiterQueue {
  readonly holds: readonly Hold[];
  /** Called shortly before the timeout. */
  refreshStatus(waiter: Waiter): void;
  /** Whether the waiter has a request that may yet be granted at once. */
  awaitsReply(waiter: Waiter): boolean;
  diagnose(waiter: Waiter): Refusal;
  refuse(waiter: Waiter, refusal: Refusal): void;
}

type OwnObstacle = ConstructorParameters<typeof LockReentrancyError>[1];

interface WaiterOptions {
  readonly backend: Backend;
  readonly caller: Caller;
  readonly request: LockRequest;
  /** The holds of the same key in the caller's call chain, innermost first. */
  readonly ancestors: readonly Hold[];
}

/** One caller's wait for one key. */
export class Waiter implements Queued<Waiter>, Activity {
  before: Waiter | undefined;
  behind: Waiter | undefined;

  readonly caller: Caller;
  readonly request: LockRequest;
  readonly isWaiting = true;
  readonly enqueuedAt: number;
  readonly promise: Promise<Hold>;
  /** Called when the key is taken or the store is unreachable, and on a refusal. */
  onBlocked: (() => void) | undefined;
  /** Returns whether a transaction around the call keeps the key, and cannot lend it. */
  isBehindOwnCaller: (() => boolean) | undefined;
  hasEnded = false;

  readonly #backend: Backend;
  readonly #ancestors: readonly Hold[];
  readonly #trace: WaitTrace | undefined;
  #resolve!: (hold: Hold) => void;
  #reject!: (reason: unknown) => void;
  #timer: Timer | undefined;
  #warningTimer: Timer | undefined;
  #stopListening: (() => void) | undefined;
  #queue: WaiterQueue | undefined;
  #hold: Hold | undefined;

  constructor(
    private readonly context: EngineContext,
    { backend, caller, request, ancestors }: WaiterOptions,
  ) {
    this.caller = caller;
    this.request = request;
    this.#backend = backend;
    this.#ancestors = ancestors;
    this.enqueuedAt = context.clock.now();
    this.#trace = context.tracer?.wait({ store: backend.name, template: request.template });
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  get call(): Caller {
    return this.caller;
  }

  get description(): string {
    return `a waiter for "${this.request.key}"`;
  }

  get isManual(): boolean {
    return this.caller.isManual;
  }

  get isEndless(): boolean {
    return this.request.endless === true;
  }

  get holds(): readonly Hold[] {
    return this.#queue?.holds ?? [];
  }

  /** Whether `wait` is 0, so that the store's first reply decides. */
  get isSingleAttempt(): boolean {
    return this.request.wait === 0;
  }

  get isExclusive(): boolean {
    return limitOf(this.request) === 1;
  }

  /** Whether the call's earlier keys have used up its wait and its extra time. */
  get isOverdue(): boolean {
    return !this.isSingleAttempt && this.caller.acquiredKeys > 0 && this.enqueuedAt >= this.#extendedDeadline;
  }

  /**
   * Whether it may take over the lease of an earlier holder. The store may have lost that lease since, so no other key
   * may give the call a newer token, with which it could write past the key's real holder.
   */
  mayInherit({ storeHold: { fence } }: Lease): boolean {
    if (fence === undefined || this.#backend.store.guarantees.fencing !== 'global') return true;
    const { keyCount, acquiredKeys, highestFence } = this.caller;
    return acquiredKeys === keyCount - 1 && fence > highestFence;
  }

  start(queue: WaiterQueue): void {
    const { wait, signal } = this.request;
    this.#queue = queue;
    if (wait > 0 && wait !== Infinity) this.#startTimeout(queue);
    if (this.#ancestors.length > 0 && wait > NESTED_WAIT_WARNING_MS) {
      this.#warningTimer = this.context.clock.after(NESTED_WAIT_WARNING_MS, () => this.#warnOfNesting());
    }
    if (signal !== undefined) {
      this.#stopListening = onAbort(signal, () => queue.refuse(this, { kind: 'cancelled', reason: signal.reason }));
    }
  }

  interrupt(): void {
    this.#queue?.refuse(this, { kind: 'cancelled', reason: new LockShutdownError(this.request.key) });
  }

  /** Gives up the wait or the key, because the call must first wait for an earlier key. */
  withdraw(): void {
    if (this.#hold === undefined) {
      this.#queue?.refuse(this, { kind: 'cancelled', reason: WITHDRAWN });
    } else {
      this.caller.acquiredKeys -= 1;
      void this.#hold.release();
    }
  }

  grant(hold: Hold): void {
    const { handOffs, isBorrowed, acquiredAt } = hold;
    const handedOff = handOffs > 0 || isBorrowed;
    this.#stop();
    this.#hold = hold;
    this.caller.acquiredKeys += 1;
    const { fence } = hold.lease.storeHold;
    if (fence !== undefined && fence > this.caller.highestFence) this.caller.highestFence = fence;
    hold.trace = this.#trace?.granted(handedOff);
    this.caller.emit('acquired', () => ({ ...this.#about, waited: acquiredAt - this.enqueuedAt, handedOff }));
    this.#resolve(hold);
  }

  reject(refusal: Refusal): void {
    this.#stop();
    const error = this.#report(refusal);
    this.#trace?.refused(error);
    this.#reject(error);
    this.onBlocked?.();
  }

  get #deadline(): number {
    return this.caller.since + (this.request.currentWait?.() ?? this.request.wait);
  }

  /**
   * In an overloaded queue, every call gets its first key just before the deadline. Without extra time for the replies
   * for its other keys, none would complete.
   */
  get #extendedDeadline(): number {
    if (this.caller.acquiredKeys === 0) return this.#deadline;
    const extraTime = Math.min(this.request.wait * EXTRA_TIME.fraction, EXTRA_TIME.max);
    return Math.max(this.#deadline, Math.min(this.enqueuedAt, this.#deadline) + extraTime);
  }

  #checkAncestors(): Hold | undefined {
    return this.#ancestors.find((hold) => hold.checkHeld());
  }

  #obstacleInOwnChain(): OwnObstacle | undefined {
    const ancestor = this.#checkAncestors();
    if (ancestor !== undefined) return limitOf(ancestor.request) > limitOf(this.request) ? 'shared' : 'holder';
    return this.isBehindOwnCaller?.() ? 'transaction' : undefined;
  }

  get #about() {
    return about(this.#backend, this.request);
  }

  #startTimeout(queue: WaiterQueue): void {
    const deadline = this.#deadline;
    this.#at(deadline - Math.min(this.request.wait / 2, MAX_REFRESH_LEAD_MS), () => {
      this.#at(deadline, () => (this.#deadline > deadline ? this.#startTimeout(queue) : this.#onDeadline(queue)));
      queue.refreshStatus(this);
    });
  }

  #onDeadline(queue: WaiterQueue): void {
    const extended = this.#extendedDeadline;
    if (extended > this.#deadline && queue.awaitsReply(this)) this.#at(extended, () => this.#timeOut(queue, extended));
    else this.#timeOut(queue, this.#deadline);
  }

  /**
   * Ends a wait at its timeout. If a reply is outstanding, it first allows for a stall of the event loop. It does that
   * again only if the store has replied since the last time (`deferredAt`), and a newer request is outstanding.
   */
  #timeOut(queue: WaiterQueue, deadline: number, deferredAt = -Infinity): void {
    const { clock } = this.context;
    const now = clock.now();
    const refusal = queue.diagnose(this);
    const isSilent = refusal.kind === 'unavailable' && refusal.cause === undefined;
    const isNewSilence = isSilent && now - refusal.silentFor > deferredAt;
    if (isNewSilence) {
      const delay = deferredAt === -Infinity ? this.#backend.store.replyDelay : 0;
      this.#timer = afterStall(clock, deadline, () => this.#timeOut(queue, deadline, now), delay);
    } else {
      queue.refuse(this, refusal);
    }
  }

  #at(time: number, callback: () => void): void {
    const { clock } = this.context;
    // Node's timers can fire up to 1 ms early.
    const onTimer = (): void => (clock.now() < time ? this.#at(time, callback) : callback());
    this.#timer = clock.after(Math.max(1, time - clock.now()), onTimer, true);
  }

  #warnOfNesting(): void {
    if (this.#checkAncestors()) this.caller.emit('nestedWait', () => ({ ...this.#about, waited: this.caller.waited }));
  }

  #report(refusal: Refusal): unknown {
    const { key } = this.request;
    const { waited } = this.caller;
    switch (refusal.kind) {
      case 'cancelled':
        return refusal.reason;
      case 'contended': {
        const obstacle = this.#obstacleInOwnChain();
        if (obstacle && !this.request.handlesContention) return new LockReentrancyError(key, obstacle);
        const { holder, isKept, maxWaiters, retryIn } = refusal;
        this.caller.emit('contended', () => ({
          ...this.#about,
          waited,
          holder,
          transaction: this.#whoseTransaction(isKept),
        }));
        return new LockContendedError({ key: refusal.key ?? key, holder, waited, maxWaiters, retryIn });
      }
      case 'unavailable': {
        const cause = refusal.cause ?? this.#backend.lastOpenError;
        this.caller.emit('unavailable', () => ({ ...this.#about, waited, cause }));
        const failure = this.#backend.failure(cause ?? this.#describeSilence(refusal.silentFor));
        return new LockUnavailableError(`"${key}" was not locked: ${failure}`, { key, cause });
      }
    }
  }

  /** A store does not know whether a transaction keeps a key, but other processes run the same code as the caller. */
  #whoseTransaction(isKept: boolean | undefined): LockEvents['contended']['transaction'] {
    if (isKept !== undefined) return isKept ? 'holder' : undefined;
    return this.caller.transaction !== undefined && !this.isSingleAttempt ? 'caller' : undefined;
  }

  #describeSilence(silentFor: number): string {
    const { acquiredKeys } = this.caller;
    if (acquiredKeys > 0) {
      return `it granted only ${acquiredKeys} of the keys within wait (${this.request.wait} ms)`;
    }
    const problem = this.#backend.isOpen ? 'it did not respond' : 'its first connection was not established';
    return `${problem} within ${Math.round(silentFor)} ms`;
  }

  #stop(): void {
    this.hasEnded = true;
    this.#timer?.cancel();
    this.#warningTimer?.cancel();
    this.#stopListening?.();
  }
}
