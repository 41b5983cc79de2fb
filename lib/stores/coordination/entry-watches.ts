type Listener = () => void;

type StartWatch = (key: string, entry: string, notify: Listener, seen?: bigint) => Promise<() => void>;

interface Watch {
  readonly id: string;
  readonly listeners: Set<Listener>;
  readonly started: Promise<() => void>;
  hasFired: boolean;
}

/** The watches of one session. Waiters behind the same entry share one server watch. */
export class EntryWatches {
  readonly #byId = new Map<string, Watch>();
  readonly #byListener = new Map<Listener, Set<Watch>>();

  constructor(private readonly start: StartWatch) {}

  /** Replaces the entries that `listener` watches. `seen` is a revision at which they existed. */
  async set(listener: Listener, key: string, entries: readonly string[], seen: bigint | undefined): Promise<void> {
    const watches = new Set(entries.map((entry) => this.#watchOf(key, entry, seen)));
    for (const watch of watches) {
      // The entry may have been removed after the listener has read the queue.
      if (watch.hasFired && !watch.listeners.has(listener)) listener();
      watch.listeners.add(listener);
    }
    for (const watch of this.#byListener.get(listener) ?? []) if (!watches.has(watch)) this.#leave(watch, listener);
    this.#byListener.set(listener, watches);
    await Promise.all([...watches].map(({ started }) => started));
  }

  clear(listener: Listener): void {
    for (const watch of this.#byListener.get(listener) ?? []) this.#leave(watch, listener);
    this.#byListener.delete(listener);
  }

  #watchOf(key: string, entry: string, seen: bigint | undefined): Watch {
    const id = JSON.stringify([key, entry]);
    return this.#byId.getOrInsertComputed(id, () => {
      const notify = (): void => {
        watch.hasFired = true;
        for (const listener of watch.listeners) listener();
      };
      // Deferred, so that the watch exists before it can fire.
      const started = Promise.resolve().then(() => this.start(key, entry, notify, seen));
      const watch: Watch = { id, listeners: new Set(), started, hasFired: false };
      return watch;
    });
  }

  #leave(watch: Watch, listener: Listener): void {
    watch.listeners.delete(listener);
    if (watch.listeners.size > 0) return;
    this.#byId.delete(watch.id);
    watch.started.then(
      (stop) => stop(),
      () => undefined,
    );
  }
}
