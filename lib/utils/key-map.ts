/** V8 rehashes smaller maps often enough that their entries can simply be deleted. */
const LARGE_MAP_SIZE = 256;
/** The number of deleted keys at which their entries are removed. */
const MAX_EMPTY_ENTRIES = 256;

/**
 * A `Map` for keys that are added and deleted frequently while thousands of others remain.
 *
 * V8 leaves a deleted entry in its hash bucket until the table is full, so adding and deleting the same key gets slower
 * each time, costing about 30 µs among 10,000 other keys. This class keeps the entry of a deleted key for a while and
 * reuses it.
 */
export class KeyMap<V extends object> {
  readonly #entries = new Map<string, V | undefined>();
  /** Deleted keys that still have an entry. Some may have been set again since. */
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
    // The last entry is kept too, because V8 allocates a new table whenever a `Map` becomes empty.
    if (this.#entries.size > 1 && this.#entries.size < LARGE_MAP_SIZE) {
      this.#entries.delete(key);
      return;
    }
    this.#entries.set(key, undefined);
    if (this.#emptied.add(key).size < MAX_EMPTY_ENTRIES) return;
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
