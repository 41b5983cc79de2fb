import type { QueueStatus, Timer } from '../../contract/index.js';
import { isRetryable, LockShutdownError } from '../../errors/index.js';
import type { Backend } from '../backend/backend.js';
import type { EngineContext } from '../engine-context.js';
import { canHandOff } from '../holding/hand-off.js';
import { Hold, type HoldQueue } from '../holding/hold.js';
import type { Lease } from '../holding/lease.js';
import { limitOf } from '../lock-request.js';
import { Acquirer } from './acquirer.js';
import { KeyHistory } from './key-history.js';
import { WaitList } from './wait-list.js';
import type { Refusal, Waiter, WaiterQueue } from './waiter.js';

/** The number of requests of one mode that may wait in the store's queue, where each of them polls. */
const MAX_QUEUED_REQUESTS = 8;
/**
 * The number of further requests that each immediate grant allows. A larger value wastes requests on a busy semaphore,
 * and a smaller one is slower to take permits that become free together.
 */
const WINDOW_GROWTH = 3;
/** A status this recent is not verified for a timeout. In a long queue, timeouts would otherwise flood the store. */
const FRESH_STATUS_MS = 100;

/** One acquisition in the store. */
interface StoreRequest {
  readonly acquirer: Acquirer;
  /** The first waiter of the group that it is matched with. It can change, but only within its mode. */
  waiter: Waiter;
}

/**
 * The holders and waiters of one key in one process.
 *
 * A request to the store belongs to the queue, not to a waiter. Its grant goes to the first waiter of its mode, and it
 * is withdrawn only when no waiter of that mode is left for it. Otherwise an overloaded key would serve nobody: each
 * waiter reaches the head just before its timeout, and would take its request with it.
 *
 * Requests are sent in the order of arrival, and none for the waiters behind an exclusive one. A waiter therefore
 * passes an earlier exclusive waiter only with the request of one that has given up.
 */
export class KeyQueue implements WaiterQueue, HoldQueue {
  readonly #waiters: WaitList;
  /** In the order in which they were sent. One that was withdrawn remains until its acquirer has ended. */
  readonly #requests: StoreRequest[] = [];
  /** The first waiter that is exclusive or has no request. No request is sent for those behind it. */
  #barrier: Waiter | undefined;
  /**
   * The number of requests that a mode may have. It shrinks when one is blocked, and grows with each that the store
   * grants at once, like the congestion window of TCP.
   */
  #window = Infinity;
  /** The leases of this process. One that is retained for `minHold` has the timer of its release. */
  readonly #leases = new Map<Lease, Timer | undefined>();
  #exclusiveLease: Lease | undefined;
  readonly #history: KeyHistory;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    private readonly key: string,
    /** Called when the key has no local holder or waiter left. */
    private readonly onIdle: () => void,
  ) {
    this.#waiters = new WaitList(context.handOff);
    this.#history = new KeyHistory(context.clock, key);
  }

  get waiters(): number {
    return this.#waiters.length;
  }

  get leases(): Lease[] {
    return [...this.#leases.keys()];
  }

  get allWaiters(): Waiter[] {
    return this.#waiters.toArray();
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
    if (refusal !== undefined) {
      waiter.reject(refusal);
      // The queue may have been created for this waiter.
      if (this.waiters === 0) this.#advance();
      return;
    }
    this.#waiters.push(waiter);
    waiter.start(this);
    // A single attempt must not wait for an earlier caller's backoff or poll interval.
    if (waiter.isSingleAttempt) this.#acquirerOf(waiter)?.refreshStatus();
    // An arrival behind the barrier changes nothing.
    if (this.#barrier === undefined) this.#advance();
    // If this process holds all permits, no reply of the store will end a single attempt.
    if (waiter.isSingleAttempt && waiter === this.#barrier && this.#isTakenLocally(waiter))
      this.#refuseSingleAttempts();
    if (isLimitedByStore(waiter) && this.#acquirerOf(waiter)?.isContended) this.#enforceMaxWaiters();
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
    const acquirer = this.#exclusiveLease === undefined ? this.#acquirerOf(waiter) : undefined;
    const staleBefore = this.context.clock.now() - FRESH_STATUS_MS;
    if (acquirer?.isContended && acquirer.updatedAt <= staleBefore) acquirer.refreshStatus();
  }

  awaitsReply(waiter: Waiter): boolean {
    return this.#requestOf(waiter)?.acquirer.wasBlocked === false;
  }

  diagnose(waiter: Waiter): Refusal {
    return this.#obstacle(waiter) ?? this.#history.explain(waiter, this.#requests);
  }

  refuse(waiter: Waiter, refusal: Refusal): void {
    // Recorded for the waiters behind it, which may time out before their own request has a reply.
    if (this.#obstacle(waiter)?.kind === 'contended') this.#history.noteTaken();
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
    // A permit may overtake the waiters that have a request, as it overtakes those in other processes.
    const next = lease === this.#exclusiveLease ? this.#waiters.head : this.#barrier;
    if (isValid && next !== undefined && canHandOff(hold, next.request, this.context.handOff, now)) {
      this.#grant(next, lease, hold.handOffs + 1);
      return Promise.resolve(true);
    }
    return this.#releaseInStore(lease);
  }

  onLeaseEnded(lease: Lease): void {
    const hasBlockedWaiters = this.#exclusiveLease === lease ? this.waiters > 0 : this.#barrier !== undefined;
    if (hasBlockedWaiters) this.#history.noteTaken();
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

  /**
   * Matches the requests of each mode with its waiters, both in order. Sends the requests that are missing up to the
   * barrier, and withdraws those that are left over. Called after every change.
   */
  #advance(): void {
    this.#barrier = undefined;
    if (this.waiters === 0 && this.#requests.length === 0) {
      this.#window = Infinity;
      if (this.#leases.size === 0) this.onIdle();
      return;
    }
    const unmatched = this.#requests.filter(({ acquirer }) => !acquirer.stopped);
    const added: StoreRequest[] = [];
    for (let waiter = this.#waiters.head; waiter && (!this.#barrier || unmatched.length > 0); waiter = waiter.behind) {
      const request = takeFirstOfMode(unmatched, waiter);
      if (request !== undefined) request.waiter = waiter;
      else if (this.#barrier === undefined && this.#mayRequest(waiter)) added.push(this.#addRequest(waiter));
      else this.#barrier ??= waiter;
      if (waiter.isExclusive) this.#barrier ??= waiter;
    }
    for (const { acquirer } of unmatched) this.#withdraw(acquirer);
    // The previous holder's release may have led here, but a request belongs to the trace of its first waiter.
    for (const { acquirer, waiter } of added) waiter.caller.run(() => void acquirer.run());
  }

  /** Whether the store could grant one more request of the waiter's mode. */
  #mayRequest(waiter: Waiter): boolean {
    // Withdrawn requests count: the contract allows only one exclusive acquisition of a key at a time.
    const requests = this.#requestsOfMode(waiter).length;
    if (waiter.isExclusive) return requests === 0 && this.#exclusiveLease === undefined;
    if (waiter.isSingleAttempt && this.#exclusiveLease !== undefined) return false;
    if (!waiter.isSingleAttempt && requests >= this.#window) return false;
    const limit = limitOf(waiter.request);
    return limit === Infinity || requests + this.leases.filter(({ mode }) => mode.limit === limit).length < limit;
  }

  /** Whether a request may join the store's queue. The others try once, so that all free permits are taken at once. */
  #mayQueue(request: StoreRequest): boolean {
    const { waiter } = request;
    if (waiter.isSingleAttempt) return false;
    return waiter.isExclusive || this.#requestsOfMode(waiter).indexOf(request) < MAX_QUEUED_REQUESTS;
  }

  #addRequest(waiter: Waiter): StoreRequest {
    const acquirer = new Acquirer(this.context, this.backend, this.key, {
      nextRequest: () => request.waiter.request,
      mayQueue: () => this.#mayQueue(request),
      onStatus: (status) => this.#onStatus(request, status),
      onInspected: () => this.#refuseSingleAttempts(),
      onGranted: (lease, ttl) => this.#onGranted(request, lease, ttl),
      onStopped: () => {
        this.#removeRequest(request);
        this.#advance();
        this.#refuseSingleAttempts();
      },
    });
    const request: StoreRequest = { acquirer, waiter };
    this.#requests.push(request);
    return request;
  }

  #removeRequest(request: StoreRequest): void {
    this.#requests.splice(this.#requests.indexOf(request), 1);
  }

  #onStatus(request: StoreRequest, status: QueueStatus): void {
    const { acquirer } = request;
    if (acquirer.wasBlocked) this.#window = MAX_QUEUED_REQUESTS;
    // Retrying cannot help, as with a wrong password.
    if (status.kind === 'unreachable' && !isRetryable(status.cause)) {
      const refusal = { kind: 'unavailable', cause: status.cause, silentFor: 0 } as const;
      for (const waiter of this.allWaiters) if (isSameMode(waiter, request.waiter)) this.#reject(waiter, refusal);
      this.#advance();
    }
    this.#refuseSingleAttempts();
    if (acquirer.stopped) return;

    const { waiter } = request;
    if (waiter.isExclusive || this.#mayQueue(request)) {
      waiter.onBlocked?.();
    } else {
      // Its one attempt has failed. A waiter with time left stays in the list.
      const refusal = this.diagnose(waiter);
      this.#withdraw(acquirer);
      if (waiter.isSingleAttempt) for (const each of this.#waiters.groupOf(waiter)) this.#reject(each, refusal);
      this.#advance();
    }
    if (acquirer.isContended && isLimitedByStore(waiter)) this.#enforceMaxWaiters();
  }

  #onGranted(request: StoreRequest, lease: Lease, ttl: number): void {
    // If the store grants a later request first, the lease still goes to the earliest waiter that can use it.
    const canUse = ({ acquirer, waiter }: StoreRequest): boolean =>
      !acquirer.stopped && isSameMode(waiter, request.waiter) && waiter.request.ttl === ttl;
    const { waiter } = this.#requests.find((other) => other === request || canUse(other)) as StoreRequest;
    this.#removeRequest(request);
    if (!request.acquirer.wasBlocked) this.#window += WINDOW_GROWTH;
    this.#history.noteGrant(request.acquirer);
    // The acquirer has set the ttl for a waiter that has left since. This second change is not awaited: in an
    // overloaded queue, the next waiter would time out during it too.
    if (waiter.request.ttl !== ttl) void lease.renew(waiter.request.ttl);
    this.#grant(waiter, lease);
    // The earlier request may be between two polls, and there may be room for it too.
    if (waiter !== request.waiter) this.#pollNow();
  }

  /** Gives a lease to a waiter and its group. */
  #grant(first: Waiter, lease: Lease, handOffs = 0): void {
    const group = this.#waiters.groupOf(first);
    for (const waiter of group) this.#waiters.remove(waiter);
    this.#leases.set(lease, undefined);
    if (first.isExclusive) this.#exclusiveLease = lease;
    for (const waiter of group) {
      const { caller, request } = waiter;
      caller.contendedKey = this.#history.contendedKeyOf(waiter);
      waiter.grant(new Hold(this.context, { queue: this, caller, request, lease, handOffs: handOffs++ }));
    }
    this.#advance();
    this.#refuseSingleAttempts();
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

  #pollNow(): void {
    for (const { acquirer } of this.#requests) acquirer.pollNow();
  }

  #reject(waiter: Waiter, refusal: Refusal): void {
    if (this.#waiters.remove(waiter)) waiter.reject(refusal);
  }

  #withdraw(acquirer: Acquirer): void {
    this.#history.noteEnd(acquirer);
    acquirer.stop();
  }

  #requestsOfMode(waiter: Waiter): StoreRequest[] {
    return this.#requests.filter((request) => isSameMode(request.waiter, waiter));
  }

  #requestOf(waiter: Waiter): StoreRequest | undefined {
    const first = this.#waiters.firstInGroupOf(waiter);
    return this.#requests.find((request) => request.waiter === first && !request.acquirer.stopped);
  }

  /**
   * Returns the acquirer whose status applies to a waiter: the first that has one, of the waiter's mode if it has a
   * request, or else of the barrier's. It is not the waiter's own, which changes whenever an earlier waiter leaves.
   */
  #acquirerOf(waiter: Waiter): Acquirer | undefined {
    const served = this.#requestOf(waiter) === undefined ? this.#barrier : waiter;
    if (served === undefined) return undefined;
    return this.#requestsOfMode(served).find(({ acquirer }) => acquirer.status && !acquirer.stopped)?.acquirer;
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
    if (this.#barrier?.isExclusive !== false || this.#requestOf(waiter) !== undefined) return false;
    // This process holds all permits.
    if (this.#requestsOfMode(this.#barrier).length === 0) return true;
    // Earlier callers have requested the other permits. A single attempt cannot wait for all replies, because a busy
    // semaphore always has a request in flight. One grant since its arrival rules out an outage.
    if (!waiter.isSingleAttempt || this.#acquirerOf(waiter) !== undefined) return false;
    return this.leases.some(({ grantedAt }) => grantedAt >= waiter.enqueuedAt);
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

  /** Refuses the single attempts from the barrier on, if it is known that they cannot get the key now. */
  #refuseSingleAttempts(): void {
    if (!this.#waiters.hasSingleAttempts || this.#barrier === undefined) return;
    for (const waiter of this.#waiters.toArray(this.#barrier)) {
      const obstacle = waiter.isSingleAttempt ? this.#obstacle(waiter) : undefined;
      if (obstacle === undefined || (obstacle.kind === 'unavailable' && waiter.request.shouldRetry?.())) continue;
      const status = this.#acquirerOf(waiter)?.status;
      this.#reject(waiter, obstacle);
      // The next waiters may be compatible with the current holder, so they get their own attempt.
      if (status?.kind === 'contended') this.#advance();
    }
    this.#advance();
  }

  /** The number of waiters that `maxWaiters` does not count, because they may be about to become holders. */
  #freePermits({ request }: Waiter): number {
    if (this.#exclusiveLease !== undefined) return 0;
    // Free permits are of no use behind an exclusive waiter.
    const limit = Math.min(limitOf(request), limitOf(this.#barrier?.request ?? request));
    return Math.max(0, limit - this.#leases.size);
  }

  /**
   * Refuses surplus waiters once the store has shown that they have to wait. Without a local holder, the first one does
   * not count.
   */
  #enforceMaxWaiters(): void {
    const undecided = this.#requests.filter(({ acquirer, waiter }) => !acquirer.wasBlocked && !waiter.isExclusive);
    const uncounted = new Set(undecided.flatMap(({ waiter }) => this.#waiters.groupOf(waiter)));
    let ahead = this.#leases.size === 0 ? -1 : 0;
    for (const waiter of this.allWaiters.filter((each) => !uncounted.has(each))) {
      if (ahead < waiter.request.maxWaiters) ahead += 1;
      else this.#reject(waiter, this.#queueFull(waiter));
    }
    this.#advance();
  }

  /** A queue that an outage has filled is reported as that outage. */
  #queueFull(waiter: Waiter): Refusal {
    const { minHold, maxWaiters } = waiter.request;
    const obstacle = this.#obstacle(waiter) ?? { kind: 'contended', holder: undefined, retryIn: minHold };
    return obstacle.kind === 'contended' ? { ...obstacle, maxWaiters } : obstacle;
  }
}

/** Whether a request can serve both waiters. Unless it is exclusive, a single attempt needs a request of its own. */
function isSameMode(one: Waiter, other: Waiter): boolean {
  return (
    limitOf(one.request) === limitOf(other.request) &&
    (one.isExclusive || one.isSingleAttempt === other.isSingleAttempt)
  );
}

function takeFirstOfMode(requests: StoreRequest[], waiter: Waiter): StoreRequest | undefined {
  const index = requests.findIndex((request) => isSameMode(request.waiter, waiter));
  return index < 0 ? undefined : requests.splice(index, 1)[0];
}

/** Whether `maxWaiters` cannot be decided on arrival, because only the store knows how many holders fit. */
function isLimitedByStore({ isExclusive, request }: Waiter): boolean {
  return !isExclusive && request.maxWaiters !== Infinity;
}
