import { holdersOf, type ListedKey, type ListRequest, type StoreInspection } from '../contract/index.js';
import { LockUnavailableError } from '../errors/index.js';
import { canonicalKey, mayBePartial } from '../keys/index.js';
import { optionError } from '../options/index.js';
import type { Backend } from './backend/backend.js';
import { checkedInspect, checkBoolean } from './backend/reply-validation.js';
import type { KeyQueues } from './waiting/key-queues.js';

/** Limits the load of one listing. Further keys that may be cut count as cut. */
const MAX_VERIFIED_KEYS = 100;

export interface WaitingCalls {
  readonly calls: number;
  readonly isExact: boolean;
}

/** Inspects, lists and force-releases keys, whichever process holds them. */
export class KeyAdmin {
  constructor(private readonly queues: KeyQueues) {}

  inspect(backend: Backend, key: string): Promise<StoreInspection | undefined> {
    return callStore(backend, 'inspect', key, () => checkedInspect(backend.store, canonicalKey(key)));
  }

  async list(backend: Backend, request: ListRequest): Promise<readonly ListedKey[]> {
    const { name, store } = backend;
    const list = store.list?.bind(store);
    if (list === undefined) {
      throw optionError(
        'list()',
        `the store "${name}" (${store.name}) cannot list its keys. Use inspect() for a single key`,
      );
    }
    return callStore(backend, 'list', `${request.prefix}*`, () =>
      list({ ...request, prefix: canonicalKey(request.prefix) }),
    );
  }

  /** Returns the listed keys that the store has cut. A key is whole if its holder is found under it. */
  async partialKeys(backend: Backend, listed: readonly ListedKey[]): Promise<Set<ListedKey>> {
    const partial = new Set(listed.filter(({ key }) => mayBePartial(key)));
    const checks = [...partial].slice(0, MAX_VERIFIED_KEYS).map(async (lock) => {
      const holders = holdersOf(await this.inspect(backend, lock.key));
      if (holders.some(({ owner }) => owner === lock.owner)) partial.delete(lock);
    });
    await Promise.all(checks);
    return partial;
  }

  forceRelease(backend: Backend, spelled: string, owners?: readonly string[]): Promise<boolean> {
    const { store } = backend;
    const key = canonicalKey(spelled);
    return callStore(backend, 'force-release', key, async () => {
      const leases = this.queues.get(backend, key)?.leases ?? [];
      const replies = await Promise.all(
        owners?.map((each) => store.forceRelease(key, each)) ?? [store.forceRelease(key)],
      );
      const released = replies.map((reply) => checkBoolean(store, 'forceRelease()', reply));
      this.queues
        .get(backend, key)
        ?.onForceRelease(leases.filter(({ storeHold }) => owners?.includes(storeHold.owner) ?? true));
      return released.includes(true);
    });
  }

  localWaiters(backend: Backend, key: string): number {
    return this.queues.get(backend, key)?.waiterCount ?? 0;
  }

  /**
   * Counts the waiting calls of all processes, as a lower bound. A request in the store stands for one call or more,
   * and calls behind a holder in their own process have none.
   */
  waitingCalls(backend: Backend, found: ListedKey): WaitingCalls {
    const queue = this.queues.get(backend, found.key);
    const own = new Set<string | undefined>(queue?.leases.map(({ storeHold }) => storeHold.owner));
    const elsewhere = Math.max(0, (found.waiters ?? 0) - (queue?.requestCount ?? 0));
    const isExact = found.waiters === 0 && holdersOf(found).every(({ owner }) => own.has(owner));
    return { calls: (queue?.waiterCount ?? 0) + elsewhere, isExact };
  }
}

async function callStore<T>(backend: Backend, verb: string, key: string, operation: () => Promise<T>): Promise<T> {
  try {
    if (!backend.isOpen) await backend.open();
    return await operation();
  } catch (cause) {
    throw new LockUnavailableError(`Could not ${verb} "${key}": ${backend.failure(cause)}`, { key, cause });
  }
}
