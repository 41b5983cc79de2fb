export interface Reusable<S> {
  duplicate?(): S;
  close(options?: { readonly keepHolds?: boolean }): Promise<void>;
}

/** The number of applications that use each store. Zero means that it has been closed. */
const users = new WeakMap<object, number>();

/**
 * One application's use of a configured store. `forRoot({ store })` is evaluated once, but tests start many
 * applications from it, so each one after the first gets a duplicate, if the store can make one.
 */
export class StoreUse<S extends Reusable<S>> {
  readonly store: S;
  readonly wasClosed: boolean;
  #closing: Promise<void> | undefined;

  constructor(given: S) {
    this.store = users.has(given) ? (given.duplicate?.() ?? given) : given;
    const others = users.get(this.store);
    this.wasClosed = others === 0;
    users.set(this.store, (others ?? 0) + 1);
  }

  close(options?: { readonly keepHolds?: boolean }): Promise<void> {
    return (this.#closing ??= this.#close(options));
  }

  async #close(options?: { readonly keepHolds?: boolean }): Promise<void> {
    const others = (users.get(this.store) ?? 1) - 1;
    users.set(this.store, others);
    if (others === 0) await this.store.close(options);
  }
}

export function duplicable<S extends object>(create: () => S): S {
  // Not enumerable: a wrapper made by spreading the store must not be replaced by an unwrapped duplicate.
  return Object.defineProperty(create(), 'duplicate', { value: () => duplicable(create) });
}
