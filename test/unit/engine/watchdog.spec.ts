import { expect, it } from '@jest/globals';
import type { LockStore, RenewRequest } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { MemoryStore } from '../../../lib/stores/memory/memory-store.js';
import { manualClock } from '../../../lib/testing/index.js';
import { TestEngine } from '../../support/test-engine.js';

it('renews all due leases in batches of at most 1,000, one batch per event-loop turn', async () => {
  const clock = manualClock();
  const memory = memoryStore({ clock });
  const batches: { readonly size: number; readonly at: number }[] = [];
  const store: LockStore = Object.assign(memory, {
    renew: (requests: readonly RenewRequest[]) => {
      batches.push({ size: requests.length, at: clock.now() });
      return MemoryStore.prototype.renew.call(memory, requests);
    },
  });
  const process = new TestEngine(store, clock);
  const ttl = 9_000;
  const acquired = Array.from({ length: 2_200 }, (_, index) => process.acquire(`k${index}`, { ttl }));
  const holds = await Promise.all(acquired);
  await clock.advance(ttl / 3 + 10);
  expect(batches.map(({ size }) => size)).toEqual([1_000, 1_000, 200]);
  expect(new Set(batches.map(({ at }) => at)).size).toBe(3);
  for (let third = 0; third < 3; third += 1) await clock.advance(ttl / 3);
  expect(holds.every((hold) => hold.checkHeld())).toBe(true);
  await Promise.all(holds.map((hold) => hold.release()));
  await process.close();
});
