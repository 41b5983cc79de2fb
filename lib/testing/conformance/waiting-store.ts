import { setTimeout as sleep } from 'node:timers/promises';
import type { AcquireRequest, AcquireResult, LockStore } from '../../core/contract/index.js';

const DEFAULT_RETRY_MS = 50;

/** Wraps a store so that `acquire()` honours `wait`, by polling if the store leaves waiting to the engine. */
export function waitingStore(store: LockStore): LockStore {
  const closing = new AbortController();
  return withMembers(store, {
    async acquire(request: AcquireRequest): Promise<AcquireResult> {
      for (;;) {
        const result = await store.acquire(request);
        if (result.acquired || !request.wait) return result;
        const signal = AbortSignal.any([request.signal, closing.signal]);
        request.onStatus({ kind: 'contended', holder: result.holder });
        await sleep(result.retryIn ?? DEFAULT_RETRY_MS, undefined, { signal });
      }
    },
    close(): Promise<void> {
      closing.abort(new Error('the store was closed'));
      return store.close();
    },
  });
}

/** Returns a proxy of the store with `members` added or overridden. */
function withMembers<T extends object>(store: LockStore, members: T): LockStore & T {
  return new Proxy(store, {
    get(target, name) {
      if (name in members) return Reflect.get(members, name) as unknown;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  }) as LockStore & T;
}
