import { keepAliveUntil } from '../../../utils/clock.js';
import { StoreUse, type LockStore, type RecordStore, type RetryListener, type Reusable } from '../../contract/index.js';
import { LockOptionsError } from '../../errors/index.js';

export function describeStore({ name, description }: Pick<LockStore, 'name' | 'description'>): string {
  return description === undefined ? name : `${name}, ${description}`;
}

export type AnyNamedStore = NamedStore<LockStore> | NamedStore<RecordStore>;

/** A lock store or a record store, with its name in the module. A failed opening is retried on the next use. */
export class NamedStore<S extends (LockStore | RecordStore) & Reusable<S>> {
  readonly store: S;
  isOpen = false;
  /** Why the store is not open. It can come from an attempt that is still in progress. */
  lastOpenError: unknown;
  /** Set by the start-up, for the failures that the store retries within an attempt. */
  onFailure: ((cause: unknown) => void) | undefined;
  readonly #use: StoreUse<S>;
  #opening: Promise<void> | undefined;

  constructor(
    readonly name: string,
    readonly configured: S,
    warn: (warning: string) => void,
  ) {
    this.#use = new StoreUse(configured);
    this.store = this.#use.store;
    this.store.onWarning = warn;
  }

  open(): Promise<void> {
    const onRetry: RetryListener = (cause, { tentative = false } = {}) => {
      // A member of a cluster can go on failing after the others have opened the store.
      if (this.isOpen) return;
      this.lastOpenError = cause;
      if (!tentative) this.onFailure?.(cause);
    };
    this.#opening ??= keepAliveUntil(this.store.open(onRetry)).then(
      () => {
        this.isOpen = true;
        this.lastOpenError = undefined;
        this.onOpened?.();
      },
      (error: unknown) => {
        this.#opening = undefined;
        this.lastOpenError = this.#use.wasClosed ? this.#reuseError(error) : error;
        throw this.lastOpenError;
      },
    );
    return this.#opening;
  }

  /** Whether two stores are known to keep the same data. Most have no description before they are open. */
  isSameAs({ configured, store }: AnyNamedStore): boolean {
    if (configured === this.configured) return true;
    return store.description !== undefined && describeStore(store) === describeStore(this.store);
  }

  close(): Promise<void> {
    return this.#use.close();
  }

  protected onOpened?(): void;

  #reuseError(cause: unknown): LockOptionsError {
    return new LockOptionsError(
      `The store "${this.name}" (${this.store.name}) was closed with an earlier application of this process, and cannot be opened again. ` +
        'Implement its duplicate() method, or create one store per application, in forRootAsync({ useFactory }).',
      cause,
    );
  }
}
