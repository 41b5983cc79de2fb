const MIN_EMPTY_ENTRIES = 256;

/**
 * A `Map` for short-lived entries. It empties an entry instead of deleting it, and is rebuilt when most are empty. That
 * avoids two costs of `delete()` in V8:
 *
 * - V8 replaces the hash table, and the old tables keep their values until a major garbage collection. Under load, each
 *   minor collection then takes 20 ms instead of 1.
 * - A deleted entry stays in its bucket until the table is replaced, so a key that comes and goes gets slower each
 *   time.
 */
export class KeyMap<V extends object> {
  #entries = new Map<string, V | undefined>();
  #size = 0;

  get(key: string): V | undefined {
    return this.#entries.get(key);
  }

  set(key: string, value: V): void {
    if (this.get(key) === undefined) this.#size += 1;
    this.#entries.set(key, value);
  }

  delete(key: string): void {
    if (this.get(key) === undefined) return;
    this.#size -= 1;
    this.#entries.set(key, undefined);
    const empty = this.#entries.size - this.#size;
    if (empty > Math.max(this.#size, MIN_EMPTY_ENTRIES)) this.#entries = new Map(this.entries());
  }

  clear(): void {
    this.#size = 0;
    this.#entries.clear();
  }

  entries(): [string, V][] {
    const entries: [string, V][] = [];
    for (const [key, value] of this.#entries) if (value !== undefined) entries.push([key, value]);
    return entries;
  }

  values(): V[] {
    return this.entries().map(([, value]) => value);
  }
}
