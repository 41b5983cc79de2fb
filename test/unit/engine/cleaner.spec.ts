import { expect, it } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { Backend } from '../../../lib/core/engine/backend.js';
import { Cleaner } from '../../../lib/core/engine/cleaner.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';

/** Counts the requests in 20 s to a store that always fails, for an owner with a ttl of 1 s. */
async function tries(expiry: StoreGuarantees['expiry']): Promise<{ early: number; late: number }> {
  const store = memoryStore();
  let asked = 0;
  Object.defineProperty(store, 'guarantees', { value: { ...store.guarantees, expiry } });
  store.abandon = () => {
    asked += 1;
    return Promise.reject(new Error('no answer'));
  };
  const clock = manualClock();
  new Cleaner(clock).abandon(new Backend('default', store), 'k', 'owner', 1_000);
  await clock.advance(5_000);
  const early = asked;
  await clock.advance(15_000);
  return { early, late: asked - early };
}

it('stops retrying once the lease has expired', async () => {
  const { early, late } = await tries('lease');
  expect(early).toBeGreaterThan(3);
  expect(late).toBe(0);
});

it('keeps retrying on a session store, where nothing expires while the session lives', async () => {
  expect((await tries('session')).late).toBeGreaterThan(3);
});
