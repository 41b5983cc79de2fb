import { StoreUse, type RecordStore } from '../core/contract/index.js';
import { keepAliveUntil } from '../utils/clock.js';

/** A record store with its name in the module. Opens the store once, and retries on the next use if opening fails. */
export class RecordBackend {
  readonly store: RecordStore;
  isOpen = false;
  /** The error of the last attempt to open the store, until one has succeeded. */
  lastOpenError: unknown;
  readonly #use: StoreUse<RecordStore>;
  #opening: Promise<void> | undefined;

  constructor(
    readonly name: string,
    store: RecordStore,
    warn: (warning: string) => void,
  ) {
    this.#use = new StoreUse(store);
    this.store = this.#use.store;
    this.store.onWarning = warn;
  }

  open(): Promise<void> {
    return (this.#opening ??= keepAliveUntil(this.store.open()).then(
      () => {
        this.isOpen = true;
        this.lastOpenError = undefined;
      },
      (error: unknown) => {
        this.#opening = undefined;
        this.lastOpenError = error;
        throw error;
      },
    ));
  }

  close(): Promise<void> {
    return this.#use.close();
  }
}
