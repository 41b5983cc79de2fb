import { expect } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import type { AcquireResult, LockStore } from '../../../lib/core/contract/index.js';

/** The stores and other resources to close after each test. */
export function openStores() {
  const ends: (() => unknown)[] = [];
  return {
    ends,
    endAll: async (): Promise<void> => {
      for (const end of ends.splice(0).reverse()) await end();
    },
    opened: async (store: LockStore): Promise<LockStore> => {
      ends.push(() => store.close());
      await store.open();
      return store;
    },
  };
}

const take = (store: LockStore, key: string): Promise<AcquireResult> =>
  store.acquire({
    ...{ key, owner: randomUUID().replaceAll('-', ''), ttl: 10_000, wait: false, label: 'test' },
    ...{ mode: { kind: 'exclusive', limit: 1 }, signal: new AbortController().signal, onStatus: () => undefined },
  });

/** Asserts that a store on the application's client excludes one that connects by address. */
export async function excludes(store: LockStore, other: LockStore): Promise<void> {
  const key = randomUUID();
  const first = await take(store, key);
  expect(first.acquired).toBe(true);
  expect((await take(other, key)).acquired).toBe(false);
  expect(first.acquired && (await first.hold.release())).toBe(true);
  const second = await take(other, key);
  expect(second.acquired && (await second.hold.release())).toBe(true);
}
