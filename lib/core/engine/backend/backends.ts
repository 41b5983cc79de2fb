import { withoutSecrets } from '../../../utils/show.js';
import type { LockStore } from '../../contract/index.js';
import { LockOptionsError } from '../../errors/index.js';
import type { LockEventHub } from '../reporting/lock-events.js';
import { Backend } from './backend.js';

export interface StoreSource {
  readonly stores: ReadonlyMap<string, LockStore>;
  /** Creates the store for any other name, on its first use. */
  readonly createStore?: (() => LockStore) | undefined;
}

/** The stores of an engine, by name. */
export class Backends {
  readonly #byName = new Map<string, Backend>();
  readonly #createStore: StoreSource['createStore'];

  constructor(
    { stores, createStore }: StoreSource,
    private readonly events: LockEventHub,
    private readonly onAdded: (backend: Backend) => void,
  ) {
    this.#createStore = createStore;
    for (const [name, store] of stores) this.#add(name, store);
  }

  get(name: string, callSite: string): Backend {
    const backend = this.#byName.get(name);
    if (backend !== undefined) return backend;
    if (this.#createStore !== undefined) return this.#add(name, this.#createStore());
    const known = [...this.#byName.keys()].map((known) => `"${known}"`).join(', ');
    throw new LockOptionsError(`${callSite}: there is no store "${withoutSecrets(name)}"; the module has ${known}.`);
  }

  all(): Backend[] {
    return [...this.#byName.values()];
  }

  #add(name: string, store: LockStore): Backend {
    const backend = new Backend(name, store, this.events);
    this.#byName.set(name, backend);
    this.onAdded(backend);
    return backend;
  }
}
