import { setTimeout as sleep } from 'node:timers/promises';
import type { AcquireRequest, AcquireResult, LockStore } from '../../core/contract/index.js';

const DEFAULT_RETRY = 50;

/** A store that waits, also where the one behind it leaves that to the engine. */
export function waitingStore(store: LockStore): LockStore {
  const closing = new AbortController();
  return withMembers(store, {
    async acquire(request: AcquireRequest): Promise<AcquireResult> {
      for (;;) {
        const result = await store.acquire(request);
        if (result.acquired || !request.wait) return result;
        const signal = AbortSignal.any([request.signal, closing.signal]);
        request.onStatus({ kind: 'contended', holder: result.holder });
        await sleep(result.retryIn ?? DEFAULT_RETRY, undefined, { signal });
      }
    },
    close(): Promise<void> {
      closing.abort(new Error('the store was closed'));
      return store.close();
    },
  });
}

/** The store with some members of its own, and some replaced. */
function withMembers<T extends object>(store: LockStore, members: T): LockStore & T {
  return new Proxy(store, {
    get(target, name) {
      if (name in members) return Reflect.get(members, name) as unknown;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  }) as LockStore & T;
}
