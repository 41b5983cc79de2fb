interface Snapshot {
  readonly value: Promise<unknown>;
  /** The expiry time on the `performance.now()` clock; `Infinity` while loading. */
  until: number;
}

/**
 * Caches each store result for one second, or five times as long as it took to load if that is longer. This bounds the
 * load on the stores, however many people have the page open.
 */
export class Snapshots {
  readonly #cache = new Map<string, Snapshot>();

  get<T>(name: string, load: () => Promise<T>): Promise<T> {
    const now = performance.now();
    for (const [other, { until }] of this.#cache) if (until <= now) this.#cache.delete(other);
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached.value as Promise<T>;
    const value = load();
    const snapshot: Snapshot = { value, until: Infinity };
    this.#cache.set(name, snapshot);
    const ended = (): void => {
      const end = performance.now();
      snapshot.until = end + Math.max(1_000, 5 * (end - now));
    };
    value.then(ended, ended);
    return value;
  }

  clear(): void {
    this.#cache.clear();
  }
}
