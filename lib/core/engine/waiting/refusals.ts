import { limitOf } from '../calls/lock-request.js';
import type { EngineContext } from '../holding/engine-context.js';
import { KeyHistory } from './key-history.js';
import type { LocalLeases } from './local-leases.js';
import type { StoreRequests } from './store-requests.js';
import type { WaitList } from './wait-list.js';
import type { Refusal, Waiter } from './waiter.js';

/** Decides whether a waiter must be refused, and why. It only reads: the `KeyQueue` acts on its decisions. */
export class Refusals {
  constructor(
    private readonly context: EngineContext,
    private readonly waiters: WaitList,
    private readonly requests: StoreRequests,
    private readonly leases: LocalLeases,
    private readonly history: KeyHistory,
  ) {}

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

  diagnose(waiter: Waiter): Refusal {
    return this.obstacle(waiter) ?? this.history.explain(waiter, this.requests.awaitingReplySince);
  }

  forSingleAttempt(waiter: Waiter): Refusal | undefined {
    const obstacle = this.obstacle(waiter);
    const isRetried = obstacle?.kind === 'unavailable' && waiter.request.shouldRetry?.();
    return isRetried ? undefined : obstacle;
  }

  /** A queue that an outage has filled is reported as that outage. */
  forFullQueue(waiter: Waiter): Refusal {
    const { minHold, maxWaiters } = waiter.request;
    const obstacle = this.obstacle(waiter) ?? { kind: 'contended', holder: undefined, retryIn: minHold };
    return obstacle.kind === 'contended' ? { ...obstacle, maxWaiters } : obstacle;
  }

  /** Whether `surplusWaiters()` would include a new waiter, without walking a long queue. */
  isSurplus(waiter: Waiter): boolean {
    const undecided = this.requests.undecidedWaiters;
    return this.#countBlocked(undecided.length) > waiter.request.maxWaiters && !undecided.includes(waiter);
  }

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

  /** Returns what keeps a waiter from the key now, or `undefined` until the store has replied. */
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

  /** The number of waiters that may be about to become holders, which `maxWaiters` does not count. */
  #freePermits({ request }: Waiter): number {
    if (this.leases.exclusive !== undefined) return 0;
    // Free permits are of no use behind an exclusive waiter.
    const limit = Math.min(limitOf(request), limitOf(this.requests.barrier?.request ?? request));
    return Math.max(0, limit - this.leases.size);
  }
}
