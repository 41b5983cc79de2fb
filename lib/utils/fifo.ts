/** An item can be in only one {@link Fifo} at a time. */
export interface Queued<T> {
  before?: T | undefined;
  behind?: T | undefined;
}

/** An intrusive doubly linked queue. It removes any item in constant time, because waiters give up in any order. */
export class Fifo<T extends Queued<T>> {
  #head: T | undefined;
  #tail: T | undefined;
  #length = 0;

  get head(): T | undefined {
    return this.#head;
  }

  get tail(): T | undefined {
    return this.#tail;
  }

  get length(): number {
    return this.#length;
  }

  push(item: T): void {
    item.before = this.#tail;
    if (this.#tail === undefined) this.#head = item;
    else this.#tail.behind = item;
    this.#tail = item;
    this.#length += 1;
  }

  insertBehind(queued: T, item: T): void {
    item.before = queued;
    item.behind = queued.behind;
    if (queued.behind === undefined) this.#tail = item;
    else queued.behind.before = item;
    queued.behind = item;
    this.#length += 1;
  }

  remove(item: T): boolean {
    if (!this.#has(item)) return false;
    if (item.before === undefined) this.#head = item.behind;
    else item.before.behind = item.behind;
    if (item.behind === undefined) this.#tail = item.before;
    else item.behind.before = item.before;
    item.before = item.behind = undefined;
    this.#length -= 1;
    return true;
  }

  /** The queue must not change during the iteration. */
  *[Symbol.iterator](): Generator<T> {
    for (let item = this.#head; item !== undefined; item = item.behind) yield item;
  }

  #has(item: T): boolean {
    return item.before !== undefined || this.#head === item;
  }
}

const OLDEST_EVERY = 10;

/**
 * A queue of requests that may arrive faster than they are served. In the order of arrival, each would then be sent
 * just before its caller times out, and nearly all would fail. See "adaptive LIFO" in B. Maurer, *Fail at Scale*, ACM
 * Queue 13(8), 2015.
 */
export class Backlog<T extends Queued<T>> extends Fifo<T> {
  #turns = 0;

  /** Returns the newest request, and occasionally the oldest, so that none starves. */
  next(): T | undefined {
    this.#turns += 1;
    return this.#turns % OLDEST_EVERY === 0 ? this.head : this.tail;
  }
}
