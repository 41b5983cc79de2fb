/** A smaller `Map` is rebuilt often enough by itself. */
const LARGE = 256;
/** How many deleted keys may keep their entries. */
const MOST_EMPTY = 256;

/**
 * A `Map` for keys that come and go all the time, while thousands of others stay.
 *
 * V8 keeps a deleted entry in its hash bucket until the table is full. So a key that is added and deleted again and again gets slower each time:
 * by about 30 µs beside 10,000 other keys. Here such a key keeps its entry for a while, and uses it again.
 */
export class KeyMap<V extends object> {
  readonly #entries = new Map<string, V | undefined>();
  /** Keys that were deleted, and still have an entry. Some may be in use again. */
  readonly #emptied = new Set<string>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(key: string): boolean {
    return this.get(key) !== undefined;
  }

  get(key: string): V | undefined {
    return this.#entries.get(key);
  }

  set(key: string, value: V): void {
    if (!this.has(key)) this.#size += 1;
    this.#entries.set(key, value);
  }

  delete(key: string): void {
    if (!this.has(key)) return;
    this.#size -= 1;
    // The last entry stays too: V8 gives a `Map` a new table each time that it becomes empty.
    if (this.#entries.size > 1 && this.#entries.size < LARGE) {
      this.#entries.delete(key);
      return;
    }
    this.#entries.set(key, undefined);
    if (this.#emptied.add(key).size < MOST_EMPTY) return;
    for (const emptied of this.#emptied) if (!this.has(emptied)) this.#entries.delete(emptied);
    this.#emptied.clear();
  }

  clear(): void {
    this.#size = 0;
    this.#entries.clear();
    this.#emptied.clear();
  }

  *[Symbol.iterator](): Generator<[string, V]> {
    for (const [key, value] of this.#entries) if (value !== undefined) yield [key, value];
  }

  *values(): Generator<V> {
    for (const [, value] of this) yield value;
  }
}
