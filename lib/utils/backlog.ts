import { Fifo, type Queued } from './fifo.js';

const OLDEST_EVERY = 10;

/**
 * A queue of requests that may arrive faster than they are served. In the order of arrival, each would then be sent just before its
 * caller times out, and nearly all would fail. See "adaptive LIFO" in B. Maurer, *Fail at Scale*, ACM Queue 13(8), 2015.
 */
export class Backlog<T extends Queued<T>> extends Fifo<T> {
  #turns = 0;

  /** Returns the request to serve: the newest, and now and then the oldest, so that none starves. */
  next(): T | undefined {
    this.#turns += 1;
    return this.#turns % OLDEST_EVERY === 0 ? this.head : this.tail;
  }
}
