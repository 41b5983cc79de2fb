/** A set of active items whose completion can be awaited. */
export class WaitGroup<T> {
  readonly #items = new Set<T>();
  #waiters: (() => void)[] = [];

  get size(): number {
    return this.#items.size;
  }

  add(item: T): void {
    this.#items.add(item);
  }

  delete(item: T): void {
    this.#items.delete(item);
    if (this.#items.size === 0) for (const resolve of this.#waiters.splice(0)) resolve();
  }

  /** Resolves when the group is empty. */
  async idle(): Promise<void> {
    while (this.#items.size > 0) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  [Symbol.iterator](): Iterator<T> {
    return this.#items.values();
  }
}
