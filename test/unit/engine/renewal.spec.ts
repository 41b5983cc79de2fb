import { expect, it } from '@jest/globals';
import type { LockStore, RenewOutcome } from '../../../lib/core/contract/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const ttl = 3_000;

/** Starts a process whose renewals pass through `intercept`, and records the size of each batch. */
function start(intercept = (renew: () => Promise<RenewOutcome[]>) => renew()) {
  const fleet = new VirtualFleet();
  const batches: number[] = [];
  const locks = fleet.start(
    fleet.wrapStore({
      renew: (requests) => {
        batches.push(requests.length);
        return intercept(() => fleet.store.renew!(requests));
      },
    }),
  );
  return { fleet, locks, batches };
}

it('renews locks together about three times per ttl, until they are released', async () => {
  const { fleet, locks, batches } = start();
  const held = [await locks.acquire('a', { ttl }), await locks.acquire('b', { ttl })];
  await fleet.clock.advance(ttl + 500);
  for (const lock of held) expect(await lock.release()).toBe(true);
  await fleet.clock.advance(2 * ttl);
  expect(batches).toEqual([2, 2, 2]);
  expect(fleet.clock.timers).toBe(0);
});

it('retries a failed renewal until the lease expires', async () => {
  let failures = 2;
  const { fleet, locks } = start((renew) => (failures-- > 0 ? Promise.reject(new Error('no reply')) : renew()));
  const { signal } = await locks.acquire('key', { ttl });
  await fleet.clock.advance(2 * ttl);
  expect(signal.aborted).toBe(false);
  failures = Infinity;
  await fleet.clock.advance(ttl);
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST' });
});

it('keeps a key for a minHold beyond its ttl although a renewal fails', async () => {
  let failures = 1;
  const { fleet, locks } = start((renew) => (failures-- > 0 ? Promise.reject(new Error('no reply')) : renew()));
  await locks.withLock('key', { ttl, minHold: 3 * ttl }, () => undefined);
  await fleet.clock.advance(3 * ttl - 1);
  expect(await fleet.store.inspect('key')).toBeDefined();
  await fleet.clock.advance(ttl);
  expect(await fleet.store.inspect('key')).toBeUndefined();
});

it('keeps a lock that is granted before the reply to the forced release that freed it', async () => {
  const fleet = new VirtualFleet();
  const locks = fleet.start(
    fleet.wrapStore({ forceRelease: (key) => fleet.store.forceRelease(key).finally(() => fleet.sleep(100)) }),
  );
  await fleet.start().acquire('key');
  const next = fleet.track(locks.acquire('key'));
  await fleet.clock.advance(10);
  const forced = fleet.track(locks.forceRelease('key'));
  await fleet.clock.advance(2 * ttl);
  expect(forced.value).toBe(true);
  expect(next.value?.held).toBe(true);
});

it('keeps an exclusive lock while the renewal of a permit gets no reply', async () => {
  const fleet = new VirtualFleet();
  const renew: LockStore['renew'] = async (requests) => {
    if (requests.some(({ hold }) => hold.key === 'permit')) await fleet.sleep(2 * ttl);
    return fleet.store.renew!(requests);
  };
  const locks = fleet.start(fleet.wrapStore({ renew }));
  const exclusive = await locks.acquire('exclusive', { ttl });
  const permit = await locks.acquire('permit', { ttl, permits: 2 });
  await fleet.clock.advance(2 * ttl);
  expect([exclusive.held, permit.held]).toEqual([true, false]);
});
