import { limitOf } from '../calls/lock-request.js';
import type { EngineContext } from '../holding/engine-context.js';
import { KeyHistory } from './key-history.js';
import type { LocalLeases } from './local-leases.js';
import type { StoreRequests } from './store-requests.js';
import type { WaitList } from './wait-list.js';
import type { Refusal, Waiter } from './waiter.js';

/**
 * Decides whether a waiter has to be refused, and why: for a holder in this process, a holder elsewhere, an outage, or
 * `maxWaiters`. It only reads. The `KeyQueue` acts on its decisions.
 */
export class Refusals {
  constructor(
    private readonly context: EngineContext,
    private readonly waiters: WaitList,
    private readonly requests: StoreRequests,
    private readonly leases: LocalLeases,
    private readonly history: KeyHistory,
  ) {}

  /** Returns the refusal for a new waiter, or `undefined` if it may join the queue. */
  onArrival(waiter: Waiter): Refusal | undefined {
    const { request } = waiter;
    if (request.signal?.aborted) return { kind: 'cancelled', reason: request.signal.reason };
    const isQueueFull = this.waiters.length - this.#freePermits(waiter) >= request.maxWaiters;
    if (isQueueFull) return this.forFullQueue(waiter);
    if (waiter.isOverdue) return this.diagnose(waiter);
    if (!waiter.isSingleAttempt) return undefined;
    // An earlier outage may have ended, so only contention refuses a single attempt at once.
    const obstacle = this.obstacle(waiter);
    return obstacle?.kind === 'contended' ? obstacle : undefined;
  }

  /** Returns the refusal for a wait that ends now. */
  diagnose(waiter: Waiter): Refusal {
    return this.obstacle(waiter) ?? this.history.explain(waiter, this.requests.awaitingReplySince);
  }

  /** Returns the refusal for a waiting single attempt, or `undefined` while it may still get the key. */
  forSingleAttempt(waiter: Waiter): Refusal | undefined {
    const obstacle = this.obstacle(waiter);
    const isRetried = obstacle?.kind === 'unavailable' && waiter.request.shouldRetry?.();
    return isRetried ? undefined : obstacle;
  }

  /** Returns the refusal for `maxWaiters`. A queue that an outage has filled is reported as that outage. */
  forFullQueue(waiter: Waiter): Refusal {
    const { minHold, maxWaiters } = waiter.request;
    const obstacle = this.obstacle(waiter) ?? { kind: 'contended', holder: undefined, retryIn: minHold };
    return obstacle.kind === 'contended' ? { ...obstacle, maxWaiters } : obstacle;
  }

  /** Whether `surplusWaiters()` would include a new waiter. It does not walk the queue, which may be long. */
  isSurplus(waiter: Waiter): boolean {
    const undecided = this.requests.undecidedWaiters;
    return this.#countBlocked(undecided.length) > waiter.request.maxWaiters && !undecided.includes(waiter);
  }

  /** Returns the waiters that exceed their `maxWaiters`, among those that the store has shown to be blocked. */
  surplusWaiters(): Waiter[] {
    const undecided = new Set(this.requests.undecidedWaiters);
    const surplus: Waiter[] = [];
    if (this.#countBlocked(undecided.size) <= this.waiters.smallestMaxWaiters) return surplus;
    let ahead = -this.#nextHolders;
    for (const waiter of this.waiters.toArray()) {
      if (undecided.has(waiter)) continue;
      if (ahead < waiter.request.maxWaiters) ahead += 1;
      else surplus.push(waiter);
    }
    return surplus;
  }

  /**
   * Finds what keeps a waiter from the key now: a holder in this process, a holder elsewhere, or an outage.
   *
   * @returns `undefined` until the store has replied
   */
  obstacle(waiter: Waiter): Refusal | undefined {
    const now = this.context.clock.now();
    if (this.isTakenLocally(waiter)) {
      const isKept = this.leases.exclusive?.listeners.some((listener) => listener.isKept) ?? false;
      return { kind: 'contended', holder: this.context.label, isKept, retryIn: this.leases.firstMinHoldEnd - now };
    }
    const acquirer = this.requests.statusSourceOf(waiter);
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

  /** Whether the leases of this process, together with its earlier requests, leave no room for the waiter. */
  isTakenLocally(waiter: Waiter): boolean {
    const { leases, requests } = this;
    if (leases.exclusive !== undefined) return true;
    const { barrier } = requests;
    // A barrier that is not exclusive could not get a new request, so neither can a waiter behind it.
    const lacksPermit = barrier?.isExclusive === false && requests.requestOf(waiter) === undefined;
    if (!lacksPermit) return false;
    const holdsAllPermits = !requests.hasRequestInModeOf(barrier);
    if (holdsAllPermits) return true;
    // Earlier callers have requested the other permits. A single attempt cannot wait for all replies, because a busy
    // semaphore always has a request in flight. One grant since its arrival rules out an outage.
    const isAttemptWithoutReply = waiter.isSingleAttempt && requests.statusSourceOf(waiter) === undefined;
    return isAttemptWithoutReply && leases.hasGrantSince(waiter.enqueuedAt);
  }

  #countBlocked(undecided: number): number {
    return this.waiters.length - undecided - this.#nextHolders;
  }

  /** Without a local holder, the first waiter is the next holder, and `maxWaiters` does not count it. */
  get #nextHolders(): number {
    return this.leases.size === 0 ? 1 : 0;
  }

  /** The number of waiters that `maxWaiters` does not count, because they may be about to become holders. */
  #freePermits({ request }: Waiter): number {
    if (this.leases.exclusive !== undefined) return 0;
    // Free permits are of no use behind an exclusive waiter.
    const limit = Math.min(limitOf(request), limitOf(this.requests.barrier?.request ?? request));
    return Math.max(0, limit - this.leases.size);
  }
}
