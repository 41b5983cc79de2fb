/** What lock stores and record stores have in common. */
export interface Reusable<S> {
  duplicate?(): S;
  close(options?: { readonly keepHolds?: boolean }): Promise<void>;
}

/** The number of applications that use each store object now. Zero: it was used, and is closed. */
const users = new WeakMap<object, number>();

/**
 * One application's use of a configured store.
 *
 * `forRoot({ store })` is evaluated once per process, but tests start many applications from it, in sequence or at
 * once. The first one uses the given object, and each later one a duplicate. A store without `duplicate()` is shared,
 * and closed by its last user.
 */
export class StoreUse<S extends Reusable<S>> {
  readonly store: S;
  /** Whether an earlier application has closed {@link store}. */
  readonly wasClosed: boolean;
  #closing: Promise<void> | undefined;

  constructor(given: S) {
    this.store = users.has(given) ? (given.duplicate?.() ?? given) : given;
    const others = users.get(this.store);
    this.wasClosed = others === 0;
    users.set(this.store, (others ?? 0) + 1);
  }

  /** Closes the store, unless another application still uses it. Idempotent. */
  close(options?: { readonly keepHolds?: boolean }): Promise<void> {
    return (this.#closing ??= this.#close(options));
  }

  async #close(options?: { readonly keepHolds?: boolean }): Promise<void> {
    const others = (users.get(this.store) ?? 1) - 1;
    users.set(this.store, others);
    if (others === 0) await this.store.close(options);
  }
}

/** Returns the result of `create`, with a `duplicate()` that calls `create` again. */
export function duplicable<S extends object>(create: () => S): S {
  // Not enumerable: a wrapper made by spreading the store must not be replaced by an unwrapped duplicate.
  return Object.defineProperty(create(), 'duplicate', { value: () => duplicable(create) });
}
