/** `readAt` is when the request began, by `performance.now()`. */
export interface Snapshot<T> {
  readonly value: T;
  readonly readAt: number;
}

interface Entry {
  readonly snapshot: Promise<Snapshot<unknown>>;
  /** `Infinity` while loading. */
  until: number;
}

const MIN_LIFETIME_MS = 1_000;

/** Caches each result for five times its loading time, and at least a second, so that more viewers add no load. */
export class Snapshots {
  readonly #cache = new Map<string, Entry>();

  get<T>(name: string, load: () => Promise<T>): Promise<Snapshot<T>> {
    const readAt = performance.now();
    for (const [other, { until }] of this.#cache) if (until <= readAt) this.#cache.delete(other);
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached.snapshot as Promise<Snapshot<T>>;
    const snapshot = load().then((value) => ({ value, readAt }));
    const entry: Entry = { snapshot, until: Infinity };
    this.#cache.set(name, entry);
    const keepFor = (duration: number): void => {
      entry.until = performance.now() + Math.max(MIN_LIFETIME_MS, duration);
    };
    // A timeout is slow too, but keeping it longer would report an outage that has ended.
    snapshot.then(
      () => keepFor(5 * (performance.now() - readAt)),
      () => keepFor(0),
    );
    return snapshot;
  }

  clear(): void {
    this.#cache.clear();
  }
}
