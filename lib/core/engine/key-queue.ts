import { Fifo } from '../../utils/fifo.js';
import type { QueueStatus, Timer } from '../contract/index.js';
import { LockShutdownError } from '../errors/index.js';
import { Acquirer, MAX_SILENCE_MS } from './acquirer.js';
import type { Backend } from './backend.js';
import type { EngineContext } from './engine.context.js';
import { canHandOff } from './hand-off.js';
import { Hold, type HoldQueue } from './hold.js';
import type { Lease } from './lease.js';
import { limitOf } from './lock.request.js';
import type { Refusal, Waiter, WaiterQueue } from './waiter.js';

/**
 * The holders and waiters of one key in one process.
 *
 * Waiters of all modes enter one FIFO, so that none passes an earlier exclusive waiter. When a shared or permit waiter reaches the head, it is
 * dispatched with an acquirer of its own, because only the store knows who may hold the key together. Consecutive exclusive waiters share one
 * acquirer: a hundred of them cost one waiter in the store.
 */
export class KeyQueue implements WaiterQueue, HoldQueue {
  readonly #queue = new Fifo<Waiter>();
  /** The acquirer for the head of the queue. */
  #acquirer: Acquirer | undefined;
  /** Shared and permit waiters that have left the queue and wait in the store. */
  readonly #dispatched = new Map<Waiter, Acquirer>();
  /** The number of queued waiters with `wait: 0`. It saves scanning a long queue at each reply. */
  #singleAttempts = 0;
  /** The leases of this process. One that is retained for `minHold` has the timer of its release. */
  readonly #leases = new Map<Lease, Timer | undefined>();
  #exclusiveLease: Lease | undefined;
  /** The last time at which the key was known to be taken. */
  #takenUntil = -Infinity;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    readonly key: string,
    /** Called when the key has no local holder or waiter left. */
    private readonly onIdle: () => void,
  ) {}

  get waiters(): number {
    return this.#queue.length + this.#dispatched.size;
  }

  get leases(): Lease[] {
    return [...this.#leases.keys()];
  }

  get holds(): Hold[] {
    return this.leases.map(({ listener }) => listener).filter((listener) => listener instanceof Hold);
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
      // A single attempt does not sit out the backoff or the wait of an earlier caller.
      if (waiter.isSingleAttempt) this.#acquirerOf(waiter)?.refreshStatus();
    } else {
      waiter.reject(refusal);
    }
    this.#advance();
  }

  refreshStatus(waiter: Waiter): void {
    const acquirer = this.#acquirerOf(waiter);
    if (this.#exclusiveLease === undefined && acquirer?.isContended) acquirer.refreshStatus();
  }

  refuse(waiter: Waiter, refusal = this.#diagnose(waiter)): void {
    if (this.#remove(waiter)) waiter.reject(refusal);
    this.#advance();
  }

  /** Refuses the waiters that match with `LockShutdownError`. */
  shutDown(matches: (waiter: Waiter) => boolean): void {
    for (const waiter of [...this.#dispatched.keys(), ...this.#queue].filter(matches)) {
      if (this.#remove(waiter)) waiter.reject({ kind: 'cancelled', reason: new LockShutdownError(this.key) });
    }
    this.#advance();
  }

  /** Retains the lease of a released hold for `minHold`, hands it off, or releases it in the store. */
  release(hold: Hold): Promise<boolean> {
    const { lease } = hold;
    const now = this.context.clock.now();
    const isValid = lease.check(now);
    if (isValid && now < hold.minHoldEnd) {
      this.#retain(lease, hold.minHoldEnd - now);
      return Promise.resolve(true);
    }
    // Dispatched waiters came before the head of the queue.
    const next = this.#dispatched.size === 0 ? this.#queue.head : undefined;
    if (isValid && next !== undefined && canHandOff(hold, next.request, this.context.handOff, now)) {
      this.#grant(next, lease, hold.handOffs + 1);
      return Promise.resolve(true);
    }
    return this.#releaseInStore(lease);
  }

  onLeaseEnded(lease: Lease): void {
    this.#leases.get(lease)?.cancel();
    this.#leases.delete(lease);
    if (this.#exclusiveLease === lease) {
      this.#exclusiveLease = undefined;
      if (this.waiters > 0) this.#takenUntil = this.context.clock.now();
    }
    this.#advance();
  }

  /** @param evicted the leases that existed when the forced release was sent */
  onForceRelease(evicted: readonly Lease[]): void {
    for (const lease of this.leases) {
      if (evicted.includes(lease)) {
        lease.lose('it was released by force');
        // A retained lease has no holder left to release it, and may occupy a connection.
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
    while (this.#queue.head?.isExclusive === false) this.#dispatch(this.#queue.head);
    // The contract allows one exclusive acquisition per key at a time, so a stopped acquirer must end first.
    if (this.#acquirer !== undefined || this.#exclusiveLease !== undefined) return;
    if (this.#queue.length > 0) this.#acquireForHead();
    else if (this.#dispatched.size === 0 && this.#leases.size === 0) this.onIdle();
  }

  #acquireForHead(): void {
    const head = (): Waiter => this.#queue.head as Waiter;
    const acquirer = new Acquirer(this.context, this.backend, this.key, {
      nextRequest: () => head().request,
      onStatus: (status) => this.#refuseQueued(isPermanent(status)),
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
    void acquirer.run();
  }

  #dispatch(waiter: Waiter): void {
    let isAdmitted = waiter.request.maxWaiters === Infinity;
    const acquirer = new Acquirer(this.context, this.backend, this.key, {
      nextRequest: () => waiter.request,
      onStatus: (status) => {
        if (waiter.isSingleAttempt || isPermanent(status)) {
          this.refuse(waiter);
        } else if (status.kind === 'contended' && !isAdmitted) {
          // Only now is it known that this caller has to wait.
          isAdmitted = this.#blockedWaiters <= waiter.request.maxWaiters;
          if (!isAdmitted) this.refuse(waiter, this.#queueFull(waiter));
        }
      },
      onEnded: (lease) => {
        if (lease === undefined) return;
        this.#noteContention(acquirer);
        this.#grant(waiter, lease);
      },
    });
    this.#remove(waiter);
    this.#dispatched.set(waiter, acquirer);
    void acquirer.run();
  }

  #grant(waiter: Waiter, lease: Lease, handOffs = 0): void {
    const { caller, request } = waiter;
    this.#remove(waiter);
    this.#leases.set(lease, undefined);
    if (waiter.isExclusive) this.#exclusiveLease = lease;
    if (this.#takenUntil > waiter.enqueuedAt) {
      caller.contendedFor += this.#takenUntil - waiter.enqueuedAt;
      caller.contendedKey = this.key;
    }
    waiter.grant(new Hold(this.context, { queue: this, caller, request, lease, handOffs }));
    if (waiter.isExclusive) this.#refuseQueued();
    this.#advance();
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
    // The next acquisition is sent right behind the release, which saves a round trip.
    this.onLeaseEnded(lease);
    // It may overtake the release, so it is repeated after the reply.
    return this.waiters === 0 ? released : released.finally(() => this.#pollNow());
  }

  /** Polls for the waiters that are next in line. */
  #pollNow(): void {
    const [firstDispatched] = this.#dispatched.values();
    firstDispatched?.pollNow();
    this.#acquirer?.pollNow();
  }

  /** Returns `false` if the wait had already ended. */
  #remove(waiter: Waiter): boolean {
    if (this.#queue.remove(waiter)) {
      if (waiter.isSingleAttempt) this.#singleAttempts -= 1;
      return true;
    }
    this.#stop(this.#dispatched.get(waiter));
    return this.#dispatched.delete(waiter);
  }

  #stop(acquirer: Acquirer | undefined): void {
    if (acquirer === undefined || acquirer.stopped) return;
    this.#noteContention(acquirer);
    acquirer.stop();
  }

  #noteContention(acquirer: Acquirer): void {
    if (acquirer.isContended) this.#takenUntil = this.context.clock.now();
  }

  /** Returns the running acquirer that a waiter depends on. */
  #acquirerOf(waiter: Waiter): Acquirer | undefined {
    return this.#dispatched.get(waiter) ?? (this.#acquirer?.stopped ? undefined : this.#acquirer);
  }

  /** Refuses the queued single attempts, or all queued waiters, when the head cannot get the key now. */
  #refuseQueued(all = false): void {
    if (!all && this.#singleAttempts === 0) return;
    for (const waiter of [...this.#queue]) {
      const status = this.#acquirerOf(waiter)?.status;
      const isBlocked = this.#exclusiveLease !== undefined || status !== undefined;
      if (!isBlocked || !(all || waiter.isSingleAttempt)) continue;
      const refusal = this.#diagnose(waiter);
      if (this.#remove(waiter)) waiter.reject(refusal);
      // Shared waiters that reach the head may fit beside the other holder, so they get an attempt of their own.
      if (status?.kind === 'contended') this.#advance();
    }
    this.#advance();
  }

  #refusalOnArrival(waiter: Waiter): Refusal | undefined {
    const { request } = waiter;
    if (request.signal?.aborted) return { kind: 'cancelled', reason: request.signal.reason };
    if (this.waiters - this.#placesInFront(waiter) >= request.maxWaiters) return this.#queueFull(waiter);
    if (waiter.isOverdue || (waiter.isSingleAttempt && this.#isTaken(waiter))) return this.#diagnose(waiter);
    return undefined;
  }

  /** The number of waiters that `maxWaiters` does not count, because they may be about to become holders. */
  #placesInFront({ request }: Waiter): number {
    if (this.#exclusiveLease !== undefined) return 0;
    // Free permits are of no use behind an exclusive waiter.
    const limit = this.#queue.length > 0 ? 1 : limitOf(request);
    return Math.max(0, limit - this.#leases.size);
  }

  /** The number of dispatched waiters that the store has turned away. Without a local holder, the first one does not count. */
  get #blockedWaiters(): number {
    const blocked = [...this.#dispatched.values()].filter(({ status }) => status?.kind === 'contended').length;
    return this.#leases.size === 0 ? blocked - 1 : blocked;
  }

  #queueFull(waiter: Waiter): Refusal {
    const status = this.#acquirerOf(waiter)?.status;
    if (status?.kind === 'unreachable') return { kind: 'unavailable', cause: status.cause, silentFor: 0 };
    return { kind: 'contended', holder: this.#holderLabel(waiter), maxWaiters: waiter.request.maxWaiters };
  }

  #isTaken(waiter: Waiter): boolean {
    return this.#exclusiveLease !== undefined || this.#acquirerOf(waiter)?.isContended === true;
  }

  #holderLabel(waiter: Waiter): string | undefined {
    return this.#exclusiveLease === undefined ? this.#acquirerOf(waiter)?.holder?.label : this.context.label;
  }

  /** Decides whether a wait ends because of contention or because of an outage. */
  #diagnose(waiter: Waiter): Refusal {
    if (this.#isTaken(waiter)) return { kind: 'contended', holder: this.#holderLabel(waiter) };
    const acquirer = this.#acquirerOf(waiter);
    if (acquirer?.status !== undefined) {
      const { status, silentFor } = acquirer;
      return { kind: 'unavailable', cause: status.kind === 'unreachable' ? status.cause : undefined, silentFor };
    }
    // The first request is still in flight. If it is recent, the store has not failed: what took most of the wait decides.
    const { caller, enqueuedAt } = waiter;
    const contendedHere = Math.max(0, this.#takenUntil - enqueuedAt);
    const silentFor = this.context.clock.now() - enqueuedAt - contendedHere;
    if (silentFor < MAX_SILENCE_MS && caller.contendedFor + contendedHere >= caller.waited / 2) {
      return { kind: 'contended', key: contendedHere > 0 ? this.key : caller.contendedKey, holder: undefined };
    }
    return { kind: 'unavailable', cause: undefined, silentFor };
  }
}

/** Whether retrying cannot help, as with a wrong password. */
function isPermanent(status: QueueStatus): boolean {
  return status.kind === 'unreachable' && (status.cause as { retryable?: boolean } | null)?.retryable === false;
}
