/** An item of one {@link Fifo} at a time. */
export interface Queued<T> {
  before?: T | undefined;
  behind?: T | undefined;
}

/** First in, first out, with removal from the middle in constant time: waiters give up in any order. Its links are in the items. */
export class Fifo<T extends Queued<T>> {
  #head: T | undefined;
  #tail: T | undefined;
  #length = 0;

  get head(): T | undefined {
    return this.#head;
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

  /** @returns whether it was in here */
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
