import { expect, it, jest } from '@jest/globals';
import type { LockStore, StoreGuarantees } from '../../../lib/core/contract/index.js';
import { Backend } from '../../../lib/core/engine/backend/backend.js';
import { Cleaner } from '../../../lib/core/engine/backend/cleaner.js';
import { LockEventHub } from '../../../lib/core/engine/reporting/lock-events.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

/** Counts the requests in 20 s to a store that always fails, for an owner with a ttl of 1 s. */
async function tries(expiry: StoreGuarantees['expiry']): Promise<{ early: number; late: number }> {
  const store = memoryStore();
  let asked = 0;
  Object.defineProperty(store, 'guarantees', { value: { ...store.guarantees, expiry } });
  store.abandon = () => {
    asked += 1;
    return Promise.reject(new Error('no reply'));
  };
  const clock = manualClock();
  new Cleaner(clock).abandon(new Backend('default', store, new LockEventHub()), 'k', 'owner', 1_000);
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

it('releases a grant whose reply was lost, although none of its retries was sent', async () => {
  const fleet = new VirtualFleet();
  const acquire = jest
    .fn<LockStore['acquire']>()
    .mockImplementationOnce((request) => fleet.store.acquire(request).then(() => Promise.reject(new Error('timeout'))))
    .mockRejectedValue(Object.assign(new Error('not connected'), { unsent: true }));
  const call = fleet.track(fleet.start(fleet.wrapStore({ acquire })).acquire('k', { wait: 500 }));
  await fleet.clock.advance(500);
  expect(call.error).toMatchObject({ cause: { unsent: true } });
  expect(await fleet.store.inspect('k')).toBeUndefined();
});

/** A cleaner with 1,000 tasks, for a store that takes 100 ms for each. */
function withBacklog(ttl: number) {
  const [store, clock] = [memoryStore(), manualClock()];
  const sent: string[] = [];
  store.abandon = (key) => {
    sent.push(key);
    return new Promise((resolve) => clock.after(100, resolve));
  };
  const [cleaner, backend] = [new Cleaner(clock), new Backend('default', store, new LockEventHub())];
  for (let index = 0; index < 1_000; index += 1) cleaner.abandon(backend, `old:${index}`, 'owner', ttl);
  return { clock, cleaner, backend, sent };
}

it('works off a backlog a few tasks at a time, and lets a new task pass', async () => {
  const { clock, cleaner, backend, sent } = withBacklog(30_000);
  cleaner.abandon(backend, 'new', 'owner', 30_000);
  expect(sent.length).toBeLessThan(50);

  await clock.advance(100);
  expect(sent).toContain('new');
  await clock.advance(5_000);
  expect(new Set(sent).size).toBe(1_001);
});

it('drops the tasks of a backlog whose leases have expired', async () => {
  const { clock, sent } = withBacklog(100);
  await clock.advance(5_000);
  expect(sent.length).toBeLessThan(100);
});

it('does not let a backlog hold up the shutdown', async () => {
  const { clock, cleaner } = withBacklog(30_000);
  const closed = cleaner.close().then(() => clock.now());
  await clock.advance(5_000);
  expect(await closed).toBe(2_000);
});
