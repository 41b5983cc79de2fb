import { Fifo } from '../../../utils/fifo.js';
import { limitOf } from '../calls/lock-request.js';
import { canJoinGroup, type HandOffLimits } from '../holding/hand-off.js';
import type { Waiter } from './waiter.js';

/**
 * The waiters of one key in one process, in the order in which their calls began.
 *
 * A *group* is what one grant serves: readers with the same options and no other mode between them, or a single waiter.
 */
export class WaitList {
  /** The smallest `maxWaiters` that a waiter has had. A shorter list needs no scan for surplus waiters. */
  smallestMaxWaiters = Infinity;

  /** The first waiter of each group. */
  readonly #queue = new Fifo<Waiter>();
  /** The group of each reader that can share a lease. Created lazily, because most keys have none. */
  #groups: Map<Waiter, Waiter[]> | undefined;
  #length = 0;
  #singleAttempts = 0;

  constructor(private readonly limits: HandOffLimits) {}

  get head(): Waiter | undefined {
    return this.#queue.head;
  }

  get length(): number {
    return this.#length;
  }

  /** Saves scanning a long list at each reply. */
  get hasSingleAttempts(): boolean {
    return this.#singleAttempts > 0;
  }

  /** @param barrier the last waiter that the new one must not pass. Without one, it passes nobody. */
  add(waiter: Waiter, barrier: Waiter | undefined): void {
    const ahead = this.#placeFor(waiter, barrier);
    const group = this.#groupFor(waiter, ahead);
    if (group === undefined || group.length === 0) {
      if (ahead === undefined) this.#queue.push(waiter);
      else this.#queue.insertBehind(ahead, waiter);
    }
    if (group !== undefined) {
      group.push(waiter);
      this.#groups ??= new Map();
      this.#groups.set(waiter, group);
    }
    this.#count(waiter, 1);
    this.smallestMaxWaiters = Math.min(this.smallestMaxWaiters, waiter.request.maxWaiters);
  }

  remove(waiter: Waiter): boolean {
    const group = this.#groups?.get(waiter);
    if (group === undefined) {
      if (!this.#queue.remove(waiter)) return false;
    } else {
      this.#groups?.delete(waiter);
      if (group[0] === waiter && group[1] !== undefined) this.#queue.insertBehind(waiter, group[1]);
      this.#queue.remove(waiter);
      group.splice(group.indexOf(waiter), 1);
    }
    this.#count(waiter, -1);
    return true;
  }

  firstInGroupOf(waiter: Waiter): Waiter {
    return this.#groups?.get(waiter)?.[0] ?? waiter;
  }

  groupOf(waiter: Waiter): Waiter[] {
    return this.#groups?.get(waiter)?.slice() ?? [waiter];
  }

  toArray(start = this.head): Waiter[] {
    const waiters: Waiter[] = [];
    for (let first = start; first !== undefined; first = first.behind) waiters.push(...this.groupOf(first));
    return waiters;
  }

  /**
   * Returns the waiter behind which a new one belongs. At the end of an overloaded queue, a call that has waited for an
   * earlier key would always time out behind younger calls.
   */
  #placeFor({ caller: { rank } }: Waiter, barrier: Waiter | undefined): Waiter | undefined {
    let back = this.#queue.tail;
    // From both ends, because a call is usually among the oldest or the youngest.
    for (let front = barrier; front?.behind && back && back.caller.rank > rank; front = front.behind) {
      if (front.behind.caller.rank > rank) return front;
      back = back.before;
    }
    return back;
  }

  /** Returns the group to join, which may be empty, or `undefined` if the waiter cannot share. */
  #groupFor({ request }: Waiter, ahead: Waiter | undefined): Waiter[] | undefined {
    if (!canJoinGroup(request, 1, request, this.limits)) return undefined;
    for (let first = ahead; first && limitOf(first.request) === Infinity; first = first.before) {
      const group = this.#groups?.get(first);
      if (group !== undefined && canJoinGroup(first.request, group.length, request, this.limits)) return group;
    }
    return [];
  }

  #count({ isSingleAttempt }: Waiter, change: 1 | -1): void {
    this.#length += change;
    if (isSingleAttempt) this.#singleAttempts += change;
  }
}
