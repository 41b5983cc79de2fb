type Unsubscribe = () => void;

/** Lets callbacks share one listener of a target, because Node warns of a leak above ten listeners. */
export class SharedListener<T extends object> {
  readonly #byTarget = new WeakMap<T, { readonly callbacks: Set<() => void>; readonly unsubscribe: Unsubscribe }>();

  constructor(private readonly subscribe: (target: T, listener: () => void) => Unsubscribe) {}

  add(target: T, callback: () => void): Unsubscribe {
    const { callbacks, unsubscribe } = this.#byTarget.getOrInsertComputed(target, () => this.#listen(target));
    callbacks.add(callback);
    return () => {
      if (!callbacks.delete(callback) || callbacks.size > 0) return;
      unsubscribe();
      this.#byTarget.delete(target);
    };
  }

  #listen(target: T) {
    const callbacks = new Set<() => void>();
    const unsubscribe = this.subscribe(target, () => {
      // A callback may remove other callbacks.
      for (const callback of [...callbacks]) if (callbacks.has(callback)) callback();
    });
    return { callbacks, unsubscribe };
  }
}
