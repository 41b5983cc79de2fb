import { Fifo } from '../../utils/fifo.js';
import type { QueueStatus, Timer } from '../contract/index.js';
import { MAX_SILENCE_MS } from '../deadline.js';
import { isRetryable, LockShutdownError } from '../errors/index.js';
import { Acquirer } from './acquirer.js';
import type { Backend } from './backend.js';
import type { EngineContext } from './engine-context.js';
import { canHandOff, canJoinGroup } from './hand-off.js';
import { Hold, type HoldQueue } from './hold.js';
import type { Lease } from './lease.js';
import { limitOf } from './lock-request.js';
import type { Refusal, Waiter, WaiterQueue } from './waiter.js';

/** One acquisition in the store, for a permit waiter or for a group of readers that will share the lease. */
interface Dispatch {
  readonly acquirer: Acquirer;
  /** In the order of arrival. Never empty while the acquirer runs. */
  readonly waiters: Set<Waiter>;
}

/**
 * The holders and waiters of one key in one process.
 *
 * Waiters of all modes enter one FIFO, so that none passes an earlier exclusive waiter. The load on the store does not
 * grow with their number:
 *
 * - Consecutive exclusive waiters share one acquirer, and get the key in turn.
 * - A permit waiter is dispatched to the store only while the process has fewer leases and acquisitions than there are
 *   permits.
 * - A reader joins the pending acquisition of earlier readers. It never joins a lease that was already granted, which
 *   could starve a writer.
 */
export class KeyQueue implements WaiterQueue, HoldQueue {
  readonly #queue = new Fifo<Waiter>();
  /** The acquirer for the head of the queue. */
  #acquirer: Acquirer | undefined;
  /** Shared and permit waiters that have left the queue and wait in the store. */
  readonly #dispatched = new Map<Waiter, Dispatch>();
  /** The acquisitions of {@link #dispatched} that have not been granted yet. */
  readonly #dispatches = new Set<Dispatch>();
  /** The number of queued waiters with `wait: 0`. It saves scanning a long queue at each reply. */
  #singleAttempts = 0;
  /** The leases of this process. One that is retained for `minHold` has the timer of its release. */
  readonly #leases = new Map<Lease, Timer | undefined>();
  #exclusiveLease: Lease | undefined;
  /** The last time at which the key was known to be taken. */
  #takenUntil = -Infinity;
  /** The error with which the last acquirer has ended. It explains a wait that ends before the next one has a reply. */
  #failure: unknown;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    private readonly key: string,
    /** Called when the key has no local holder or waiter left. */
    private readonly onIdle: () => void,
  ) {}

  get waiters(): number {
    return this.#queue.length + this.#dispatched.size;
  }

  get leases(): Lease[] {
    return [...this.#leases.keys()];
  }

  get allWaiters(): Waiter[] {
    return [...this.#dispatched.keys(), ...this.#queue];
  }

  get holds(): Hold[] {
    return this.leases.flatMap(({ listeners }) => listeners).filter((listener) => listener instanceof Hold);
  }

  /** Reports an expired exclusive lease ahead of the watchdog, so that it does not turn a new caller away. */
  checkExpiry(): void {
    this.#exclusiveLease?.check();
  }

  enqueue(waiter: Waiter): void {
    const refusal = this.#refusalOnArrival(waiter);
    if (refusal === undefined) {
      this.#queue.push(waiter);
      if (waiter.isSingleAttempt) this.#singleAttempts += 1;
      waiter.start(this);
      // A single attempt must not wait for an earlier caller's backoff or poll interval.
      if (waiter.isSingleAttempt) this.#acquirerOf(waiter)?.refreshStatus();
    } else {
      waiter.reject(refusal);
    }
    this.#advance();
  }

  /**
   * Grants a resumed lease. Local waiters treat it like the lock of another process, because they may already wait in
   * the store.
   */
  adopt(waiter: Waiter, lease: Lease): void {
    const { caller, request } = waiter;
    this.#leases.set(lease, undefined);
    waiter.grant(new Hold(this.context, { queue: this, caller, request, lease, handOffs: 0 }));
  }

  refreshStatus(waiter: Waiter): void {
    const acquirer = this.#acquirerOf(waiter);
    if (this.#exclusiveLease === undefined && acquirer?.isContended) acquirer.refreshStatus();
  }

  diagnose(waiter: Waiter): Refusal {
    return this.#obstacle(waiter) ?? this.#refusalWithoutReply(waiter);
  }

  refuse(waiter: Waiter, refusal = this.diagnose(waiter)): void {
    this.#reject(waiter, refusal);
    this.#advance();
  }

  /** Refuses all waiters with `LockShutdownError`. */
  shutDown(): void {
    for (const waiter of this.allWaiters) {
      this.#reject(waiter, { kind: 'cancelled', reason: new LockShutdownError(this.key) });
    }
    this.#advance();
  }

  /**
   * Disposes of a released hold's lease: leaves it to other readers, retains it for `minHold`, hands it off, or
   * releases it in the store.
   */
  release(hold: Hold): Promise<boolean> {
    const { lease } = hold;
    const now = this.context.clock.now();
    const isValid = lease.check(now);
    if (lease.listeners.length > 0) return Promise.resolve(true);
    if (isValid && now < hold.minHoldEnd) {
      this.#retain(lease, hold.minHoldEnd - now);
      return Promise.resolve(true);
    }
    // Dispatched waiters arrived before the head of the queue. A permit may overtake them, as it overtakes waiters in
    // other processes.
    const next = this.#dispatched.size === 0 || lease !== this.#exclusiveLease ? this.#queue.head : undefined;
    if (isValid && next !== undefined && canHandOff(hold, next.request, this.context.handOff, now)) {
      this.#grant(next, lease, hold.handOffs + 1);
      return Promise.resolve(true);
    }
    return this.#releaseInStore(lease);
  }

  onLeaseEnded(lease: Lease): void {
    const hasBlockedWaiters = this.#exclusiveLease === lease ? this.waiters > 0 : this.#waitsForPermit;
    if (hasBlockedWaiters) this.#takenUntil = this.context.clock.now();
    this.#leases.get(lease)?.cancel();
    this.#leases.delete(lease);
    if (this.#exclusiveLease === lease) this.#exclusiveLease = undefined;
    this.#advance();
  }

  /** @param evicted the leases that existed when the forced release was sent */
  onForceRelease(evicted: readonly Lease[]): void {
    for (const lease of this.leases) {
      if (evicted.includes(lease)) {
        lease.lose('it was released by force');
        // A retained lease has no holder left to release it, and the store may keep local state for it.
        if (this.#leases.get(lease) !== undefined) lease.abandon();
        this.onLeaseEnded(lease);
      } else {
        // Only the store knows whether this one was granted before or after the forced release.
        void lease.renew();
      }
    }
    this.#pollNow();
  }

  /** Stops watching the leases that are retained for `minHold`. They expire in the store. */
  close(): void {
    for (const lease of this.leases) {
      lease.forget();
      this.onLeaseEnded(lease);
    }
  }

  /** Starts and stops acquirers to match the queue. Called after every change. */
  #advance(): void {
    if (this.#queue.head?.isExclusive !== true) this.#stop(this.#acquirer);
    while (this.#queue.head !== undefined && this.#canDispatch(this.#queue.head)) this.#dispatch(this.#queue.head);
    // The contract allows one exclusive acquisition per key at a time, so a stopped acquirer must end first.
    if (this.#acquirer !== undefined || this.#exclusiveLease !== undefined) return;
    if (this.#queue.head?.isExclusive) this.#acquireForHead();
    else if (this.waiters === 0 && this.#leases.size === 0) this.onIdle();
  }

  /** Whether the head of the queue waits locally, because this process already holds or has requested all permits. */
  get #waitsForPermit(): boolean {
    const { head } = this.#queue;
    return head?.isExclusive === false && !this.#canDispatch(head);
  }

  #canDispatch({ isExclusive, isSingleAttempt, request }: Waiter): boolean {
    return !isExclusive && (isSingleAttempt || this.#leases.size + this.#dispatches.size < limitOf(request));
  }

  #acquireForHead(): void {
    const head = (): Waiter => this.#queue.head as Waiter;
    const acquirer = new Acquirer(this.context, this.backend, this.key, {
      nextRequest: () => head().request,
      onStatus: (status) => {
        this.#refuseQueued(isPermanent(status));
        this.#queue.head?.onBlocked?.();
      },
      onInspected: () => this.#refuseQueued(),
      onEnded: (lease) => {
        this.#acquirer = undefined;
        if (lease === undefined) {
          this.#advance();
        } else {
          this.#noteContention(acquirer);
          this.#grant(head(), lease);
        }
      },
    });
    this.#acquirer = acquirer;
    // The previous holder's release may have led here, but the requests belong to the trace of the waiter.
    head().caller.run(() => void acquirer.run());
  }

  #dispatch(waiter: Waiter): void {
    const group = this.#groupFor(waiter);
    const dispatch = group ?? this.#createDispatch();
    this.#remove(waiter);
    dispatch.waiters.add(waiter);
    this.#dispatched.set(waiter, dispatch);
    if (group === undefined) waiter.caller.run(() => void dispatch.acquirer.run());
    else if (group.acquirer.isContended && hasMaxWaiters(waiter)) this.#enforceMaxWaiters();
  }

  #groupFor({ request, isSingleAttempt }: Waiter): Dispatch | undefined {
    for (const dispatch of this.#dispatches) {
      const { acquirer, waiters } = dispatch;
      // A single attempt can join only a request whose reply is still pending.
      if (isSingleAttempt && acquirer.status !== undefined) continue;
      if (canJoinGroup(firstOf(waiters).request, waiters.size, request, this.context.handOff)) return dispatch;
    }
    return undefined;
  }

  #createDispatch(): Dispatch {
    const waiters = new Set<Waiter>();
    const acquirer = new Acquirer(this.context, this.backend, this.key, {
      nextRequest: () => firstOf(waiters).request,
      onStatus: (status) => {
        if (firstOf(waiters).isSingleAttempt || isPermanent(status)) {
          for (const waiter of [...waiters]) this.refuse(waiter);
        } else if (status.kind === 'contended' && [...waiters].some(hasMaxWaiters)) {
          this.#enforceMaxWaiters();
          this.#advance();
        }
        this.#refuseQueued();
        for (const waiter of [...waiters]) waiter.onBlocked?.();
      },
      onInspected: () => this.#refuseQueued(),
      // In a long queue, each waiter may get its turn less than a round trip before its timeout. Late replies are then
      // the only evidence that the store works.
      onLateReply: () => void (this.#takenUntil = this.context.clock.now()),
      onEnded: (lease) => {
        if (lease === undefined) return;
        this.#dispatches.delete(dispatch);
        this.#noteContention(acquirer);
        let handOffs = 0;
        for (const waiter of waiters) this.#grant(waiter, lease, handOffs++);
      },
    });
    const dispatch = { acquirer, waiters };
    this.#dispatches.add(dispatch);
    return dispatch;
  }

  #grant(waiter: Waiter, lease: Lease, handOffs = 0): void {
    const { caller, request } = waiter;
    this.#remove(waiter);
    this.#leases.set(lease, undefined);
    this.#failure = undefined;
    if (waiter.isExclusive) this.#exclusiveLease = lease;
    if (this.#takenUntil > waiter.enqueuedAt) {
      caller.contendedFor += this.#takenUntil - waiter.enqueuedAt;
      caller.contendedKey = this.key;
    }
    waiter.grant(new Hold(this.context, { queue: this, caller, request, lease, handOffs }));
    if (waiter.isExclusive) this.#refuseQueued();
    this.#advance();
    if (this.#waitsForPermit) this.#refuseQueued();
  }

  #retain(lease: Lease, duration: number): void {
    const release = (): void => void this.#releaseInStore(lease).catch(() => undefined);
    this.#leases.set(lease, this.context.clock.after(duration, release));
    lease.retain(duration, {
      // The store may have kept the lease for all of `minHold`, so it is still released at that time.
      onLost: () => {
        if (this.#exclusiveLease === lease) this.#exclusiveLease = undefined;
        this.#advance();
      },
    });
  }

  #releaseInStore(lease: Lease): Promise<boolean> {
    const released = lease.release();
    // The next acquisition is sent without waiting for the reply to the release, which saves a round trip.
    this.onLeaseEnded(lease);
    // That acquisition may overtake the release, so it is repeated after the reply.
    return this.waiters === 0 ? released : released.finally(() => this.#pollNow());
  }

  /** Polls for the waiters that are next in line. */
  #pollNow(): void {
    const [firstDispatch] = this.#dispatches;
    firstDispatch?.acquirer.pollNow();
    this.#acquirer?.pollNow();
  }

  #reject(waiter: Waiter, refusal: Refusal): void {
    if (this.#remove(waiter)) waiter.reject(refusal);
  }

  /** Returns `false` if the wait had already ended. */
  #remove(waiter: Waiter): boolean {
    if (waiter === this.#queue.head && this.#waitsForPermit && this.#obstacle(waiter)?.kind === 'contended') {
      this.#takenUntil = this.context.clock.now();
    }
    if (this.#queue.remove(waiter)) {
      if (waiter.isSingleAttempt) this.#singleAttempts -= 1;
      return true;
    }
    const dispatch = this.#dispatched.get(waiter);
    if (dispatch === undefined) return false;
    this.#dispatched.delete(waiter);
    dispatch.waiters.delete(waiter);
    if (dispatch.waiters.size === 0) {
      this.#dispatches.delete(dispatch);
      this.#stop(dispatch.acquirer);
    }
    return true;
  }

  #stop(acquirer: Acquirer | undefined): void {
    if (acquirer === undefined || acquirer.stopped) return;
    this.#noteContention(acquirer);
    const { status } = acquirer;
    if (status !== undefined) this.#failure = status.kind === 'unreachable' ? status.cause : undefined;
    acquirer.stop();
  }

  #noteContention(acquirer: Acquirer): void {
    if (acquirer.isContended) this.#takenUntil = this.context.clock.now();
  }

  /** Returns the running acquirer that a waiter depends on. */
  #acquirerOf(waiter: Waiter): Acquirer | undefined {
    const dispatch = this.#dispatched.get(waiter);
    if (dispatch !== undefined) return dispatch.acquirer;
    if (!this.#waitsForPermit) return this.#acquirer?.stopped ? undefined : this.#acquirer;
    return [...this.#dispatches].find(({ acquirer }) => acquirer.status !== undefined)?.acquirer;
  }

  /**
   * Decides what keeps a waiter from the key: a holder in this process, a holder elsewhere, or an outage.
   *
   * @returns the refusal that the waiter would get now, or `undefined` until the store has replied
   */
  #obstacle(waiter: Waiter): Refusal | undefined {
    const now = this.context.clock.now();
    if (this.#isTakenLocally(waiter)) {
      const freeAt = Math.min(...this.leases.map(({ minHoldEnd }) => minHoldEnd));
      return { kind: 'contended', holder: this.context.label, retryIn: freeAt - now };
    }
    const acquirer = this.#acquirerOf(waiter);
    if (acquirer?.status === undefined) return undefined;
    if (acquirer.isContended) {
      // The store does not know a holder's `minHold`, so the waiter's own stands in for it. The lease alone would be
      // misleading: most locks are released long before it expires.
      const retryIn = Math.min(waiter.request.minHold, acquirer.holderExpiresAt - now);
      return { kind: 'contended', holder: acquirer.holder?.label, retryIn };
    }
    const { status, silentFor } = acquirer;
    return { kind: 'unavailable', cause: status.kind === 'unreachable' ? status.cause : undefined, silentFor };
  }

  #isTakenLocally(waiter: Waiter): boolean {
    if (this.#exclusiveLease !== undefined) return true;
    if (!this.#waitsForPermit || this.#dispatched.has(waiter)) return false;
    if (this.#dispatches.size === 0) return true;
    // The requests in flight are for earlier callers, so a single attempt need not wait for their replies.
    return waiter.isSingleAttempt && this.#leases.size > 0 && this.#acquirerOf(waiter) === undefined;
  }

  /**
   * Explains a wait that ends while its first request is in flight. If that request is recent, the store has not
   * failed, so the cause that consumed most of the wait is reported.
   */
  #refusalWithoutReply({ caller, enqueuedAt }: Waiter): Refusal {
    const contendedHere = Math.max(0, this.#takenUntil - enqueuedAt);
    const silentFor = this.context.clock.now() - enqueuedAt - contendedHere;
    if (silentFor < MAX_SILENCE_MS && caller.contendedFor + contendedHere >= caller.waited / 2) {
      return { kind: 'contended', key: contendedHere > 0 ? this.key : caller.contendedKey, holder: undefined };
    }
    return { kind: 'unavailable', cause: this.#failure, silentFor };
  }

  #refusalOnArrival(waiter: Waiter): Refusal | undefined {
    const { request } = waiter;
    if (request.signal?.aborted) return { kind: 'cancelled', reason: request.signal.reason };
    if (this.waiters - this.#freePermits(waiter) >= request.maxWaiters) return this.#queueFull(waiter);
    if (waiter.isOverdue) return this.diagnose(waiter);
    if (!waiter.isSingleAttempt) return undefined;
    // An earlier outage may have ended, so only contention refuses a single attempt at once.
    const obstacle = this.#obstacle(waiter);
    return obstacle?.kind === 'contended' ? obstacle : undefined;
  }

  /** Refuses the queued single attempts, or all queued waiters, when the head cannot get the key now. */
  #refuseQueued(all = false): void {
    if (!all && this.#singleAttempts === 0) return;
    for (const waiter of [...this.#queue]) {
      const obstacle = all || waiter.isSingleAttempt ? this.#obstacle(waiter) : undefined;
      if (obstacle === undefined) continue;
      // `all` means that the failure is permanent, so a retry cannot help.
      if (!all && obstacle.kind === 'unavailable' && waiter.request.shouldRetry?.()) continue;
      const status = this.#acquirerOf(waiter)?.status;
      this.#reject(waiter, obstacle);
      // Shared waiters that reach the head may be compatible with the current holder, so they get their own attempt.
      if (status?.kind === 'contended') this.#advance();
    }
    this.#advance();
  }

  /** The number of waiters that `maxWaiters` does not count, because they may be about to become holders. */
  #freePermits({ request }: Waiter): number {
    if (this.#exclusiveLease !== undefined) return 0;
    // Free permits are of no use behind an exclusive waiter.
    const limit = Math.min(limitOf(request), limitOf(this.#queue.head?.request ?? request));
    return Math.max(0, limit - this.#leases.size);
  }

  /**
   * Refuses surplus waiters once the store has shown that they have to wait. Without a local holder, the first one does
   * not count.
   */
  #enforceMaxWaiters(): void {
    const blocked = [...this.#dispatched.keys()].filter(
      (waiter) => this.#acquirerOf(waiter)?.status?.kind === 'contended',
    );
    let ahead = this.#leases.size === 0 ? -1 : 0;
    for (const waiter of [...blocked, ...this.#queue]) {
      if (ahead < waiter.request.maxWaiters) {
        ahead += 1;
      } else {
        this.#reject(waiter, this.#queueFull(waiter));
      }
    }
  }

  /** A queue that an outage has filled is reported as that outage. */
  #queueFull(waiter: Waiter): Refusal {
    const { minHold, maxWaiters } = waiter.request;
    const obstacle = this.#obstacle(waiter) ?? { kind: 'contended', holder: undefined, retryIn: minHold };
    return obstacle.kind === 'contended' ? { ...obstacle, maxWaiters } : obstacle;
  }
}

/** Whether retrying cannot help, as with a wrong password. */
function isPermanent(status: QueueStatus): boolean {
  return status.kind === 'unreachable' && !isRetryable(status.cause);
}

function hasMaxWaiters({ request }: Waiter): boolean {
  return request.maxWaiters !== Infinity;
}

function firstOf(waiters: ReadonlySet<Waiter>): Waiter {
  const [first] = waiters;
  return first as Waiter;
}
