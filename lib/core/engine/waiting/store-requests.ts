import { limitOf } from '../calls/lock-request.js';
import type { HandOffLimits } from '../holding/hand-off.js';
import type { Acquirer } from './acquirer.js';
import type { LocalLeases } from './local-leases.js';
import type { WaitList } from './wait-list.js';
import type { Waiter } from './waiter.js';

/** Limits each mode's requests in the store's queue, because each of them polls. */
const MAX_QUEUED_REQUESTS = 8;
/**
 * The further requests that each immediate grant allows. More would waste requests on a busy semaphore, and fewer would
 * be slow to take permits that become free together.
 */
const WINDOW_GROWTH = 3;

/** One acquisition in the store, unlike a waiter's `request`, which holds its options. */
export interface StoreRequest {
  readonly acquirer: Acquirer;
  /** The first waiter of the group that it serves. It can change within its mode. */
  waiter: Waiter;
}

interface Changes {
  readonly added: readonly StoreRequest[];
  readonly leftOver: readonly StoreRequest[];
}

/**
 * This process's requests in the store for one key, and the waiters that they serve.
 *
 * A request belongs to the queue: its grant goes to the first waiter of its mode, and it is withdrawn only when no such
 * waiter is left. Otherwise an overloaded key would serve nobody, because each waiter reaches the head just before its
 * timeout, and would take its request with it.
 *
 * Requests are sent in arrival order, and none for the waiters behind an exclusive one. A waiter therefore passes an
 * earlier exclusive waiter only with the request of one that has given up.
 *
 * The *modes* are exclusive, shared, and each number of permits. Single attempts (`wait: 0`) count as modes of their
 * own, unless they are exclusive.
 */
export class StoreRequests {
  /** Oldest first. A withdrawn request remains until its acquirer has ended. */
  readonly #requests: StoreRequest[] = [];
  #barrier: Waiter | undefined;
  /**
   * How many requests a mode may have besides those in the store's queue. Like TCP's congestion window, it closes when
   * one is blocked, and grows with each immediate grant.
   */
  #window = Infinity;

  constructor(
    private readonly waiters: WaitList,
    private readonly leases: LocalLeases,
    private readonly handOff: HandOffLimits,
  ) {}

  get isEmpty(): boolean {
    return this.#requests.length === 0;
  }

  get size(): number {
    return this.#requests.length;
  }

  /** The first waiter that is exclusive or has no request. No request is sent for those behind it. */
  get barrier(): Waiter | undefined {
    return this.#barrier;
  }

  /** Whether the latest arrival can lead to a request. One behind the barrier can only raise the share that queues. */
  get isAffectedByArrival(): boolean {
    if (this.#barrier === undefined) return true;
    return !this.#barrier.isExclusive && this.waiters.length < 2 * MAX_QUEUED_REQUESTS;
  }

  get awaitingReplySince(): number {
    let since = Infinity;
    for (const { acquirer } of this.#requests) {
      if (acquirer.status === undefined) since = Math.min(since, acquirer.updatedAt);
    }
    return since;
  }

  get undecidedWaiters(): Waiter[] {
    return this.#requests
      .filter(({ acquirer, waiter }) => !acquirer.wasBlocked && !waiter.isExclusive)
      .flatMap(({ waiter }) => this.waiters.groupOf(waiter));
  }

  /**
   * Matches the requests of each mode with its waiters, in order, and creates the missing ones up to the barrier.
   *
   * @returns the requests to send, and those to withdraw
   */
  match(create: (waiter: Waiter) => StoreRequest): Changes {
    this.#barrier = undefined;
    const unmatched = this.#requests.filter(({ acquirer }) => !acquirer.stopped);
    const added: StoreRequest[] = [];
    for (let waiter = this.waiters.head; waiter !== undefined; waiter = waiter.behind) {
      const isBehindBarrier = this.#barrier !== undefined;
      if (isBehindBarrier && unmatched.length === 0) break;
      const request = takeFirstOfMode(unmatched, waiter);
      if (request !== undefined) request.waiter = waiter;
      else if (!isBehindBarrier && this.#mayRequest(waiter)) added.push(this.#add(create(waiter)));
      else this.#barrier ??= waiter;
      if (waiter.isExclusive) this.#barrier ??= waiter;
    }
    return { added, leftOver: unmatched };
  }

  reset(): void {
    this.#barrier = undefined;
    this.#window = Infinity;
  }

  /** Whether a request may join the store's queue. The others try once, so that all free permits are taken at once. */
  mayQueue(request: StoreRequest): boolean {
    const { waiter } = request;
    if (waiter.isSingleAttempt) return false;
    return waiter.isExclusive || this.#ofMode(waiter).indexOf(request) < this.#maxQueued(waiter);
  }

  noteBlocked(): void {
    this.#window = 0;
  }

  complete(request: StoreRequest, ttl: number): Waiter {
    // If the store grants a later request first, the lease still goes to the earliest waiter that can use it.
    const canUse = ({ acquirer, waiter }: StoreRequest): boolean =>
      !acquirer.stopped && isSameMode(waiter, request.waiter) && waiter.request.ttl === ttl;
    const { waiter } = this.#requests.find((other) => other === request || canUse(other)) as StoreRequest;
    this.remove(request);
    if (!request.acquirer.wasBlocked) this.#window += WINDOW_GROWTH;
    return waiter;
  }

  remove(request: StoreRequest): void {
    this.#requests.splice(this.#requests.indexOf(request), 1);
  }

  pollNow(): void {
    for (const { acquirer } of this.#requests) acquirer.pollNow();
  }

  hasRequestInModeOf(waiter: Waiter): boolean {
    return this.#ofMode(waiter).length > 0;
  }

  requestOf(waiter: Waiter): StoreRequest | undefined {
    const first = this.waiters.firstInGroupOf(waiter);
    return this.#requests.find((request) => request.waiter === first && !request.acquirer.stopped);
  }

  /**
   * Returns the acquirer whose status applies to a waiter: the oldest active one in its mode that has had a reply. A
   * waiter without a request uses the barrier's mode. Its own request would not do, because that changes whenever an
   * earlier waiter leaves.
   */
  statusSourceOf(waiter: Waiter): Acquirer | undefined {
    const served = this.requestOf(waiter) === undefined ? this.#barrier : waiter;
    if (served === undefined) return undefined;
    return this.#ofMode(served).find(({ acquirer }) => acquirer.status && !acquirer.stopped)?.acquirer;
  }

  #mayRequest(waiter: Waiter): boolean {
    // Withdrawn requests count: the contract allows only one exclusive acquisition of a key at a time.
    const requests = this.#ofMode(waiter).length;
    const hasExclusiveLease = this.leases.exclusive !== undefined;
    if (waiter.isExclusive) return requests === 0 && !hasExclusiveLease;
    // A single attempt would fail against that lease. The window does not apply to it, because it cannot wait.
    if (waiter.isSingleAttempt && hasExclusiveLease) return false;
    if (!waiter.isSingleAttempt && requests >= this.#maxQueued(waiter) + this.#window) return false;
    const limit = limitOf(waiter.request);
    return limit === Infinity || requests + this.leases.permitsOf(limit) < limit;
  }

  /**
   * Only half of the waiters for a permit enter the store's queue. If all did, the process would get their permits
   * together, and have no waiter left for a hand-off. Its callers would remain in step from then on.
   */
  #maxQueued({ request }: Waiter): number {
    if (this.handOff.max === 0 || limitOf(request) === Infinity) return MAX_QUEUED_REQUESTS;
    return Math.min(Math.ceil(this.waiters.length / 2), MAX_QUEUED_REQUESTS);
  }

  #add(request: StoreRequest): StoreRequest {
    this.#requests.push(request);
    return request;
  }

  #ofMode(waiter: Waiter): StoreRequest[] {
    return this.#requests.filter((request) => isSameMode(request.waiter, waiter));
  }
}

export function isSameMode(one: Waiter, other: Waiter): boolean {
  return (
    limitOf(one.request) === limitOf(other.request) &&
    (one.isExclusive || one.isSingleAttempt === other.isSingleAttempt)
  );
}

function takeFirstOfMode(requests: StoreRequest[], waiter: Waiter): StoreRequest | undefined {
  const index = requests.findIndex((request) => isSameMode(request.waiter, waiter));
  return index < 0 ? undefined : requests.splice(index, 1)[0];
}
