import { afterEach, expect, it } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { TestEngine } from '../../support/test-engine.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

/** A healthy store with a latency of 40 ms. */
function distant(): LockStore {
  const store = memoryStore();
  const acquire = store.acquire.bind(store);
  return Object.assign(store, {
    acquire: async (request: Parameters<typeof acquire>[0]) => {
      await elapse(40);
      return acquire(request);
    },
  });
}

let process: TestEngine;
afterEach(() => process.close());

it('reports a wait spent behind local callers as contended, even while a request to the store is in flight', async () => {
  process = new TestEngine(distant());
  const holding = await process.acquire('k', { handOff: false });
  const waiting = process.acquire('k', { wait: 100 });
  // Most of the wait is spent in the local queue. At the timeout, the request has been in flight for 20 ms.
  setTimeout(() => void holding.release(), 80);
  await expect(waiting).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
});
