import { expect, it, jest } from '@jest/globals';
import type { LockStore, RenewOutcome } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { TestEngine } from '../../support/test-engine.js';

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

it.each(['a', 'b'])('loses only %s when a batch of renewals finds it gone', async (gone) => {
  const { fleet, locks, batches } = start();
  const held = [await locks.acquire('a', { ttl }), await locks.acquire('b', { ttl })];
  await fleet.store.forceRelease(gone);
  await fleet.clock.advance(ttl / 2);
  expect(batches).toEqual([2]);
  expect(held.filter(({ signal }) => signal.aborted)).toMatchObject([{ key: gone }]);
});

it('does not revive a lock that has expired before the reply to its renewal is read', async () => {
  const fleet = new VirtualFleet();
  const lock = await fleet
    .start(fleet.remoteStore({ renewalReply: () => ({ delay: ttl / 3 }) }))
    .acquire('key', { ttl });
  await fleet.clock.advance(ttl / 2);
  fleet.block(ttl / 2);
  // The reply is now handled before the timer of the expiry.
  await fleet.clock.advance(ttl / 6);
  expect(lock.held).toBe(false);
});

it.each([
  ['a call', false],
  ['a reentrant call', true],
])("fails %s with onLost: 'throw' if maxHold ends while it blocks the event loop", async (_, isNested) => {
  const { fleet, locks } = start();
  const options = { maxHold: '100ms', reentrant: true, onLost: 'throw' } as const;
  const call = () => locks.withLock('key', options, () => fleet.block(100)).catch((error: unknown) => error);
  const outcome = await (isNested ? locks.withLock('key', { maxHold: '100ms' }, call) : call());
  expect(outcome).toMatchObject({ code: 'LOCK_LOST' });
});

it('keeps others out until the release if the store still has a lease that counts as lost', async () => {
  const fleet = new VirtualFleet();
  const locks = fleet.start(fleet.remoteStore({ renewalReply: () => ({ delay: 0, lost: true }) }));
  const lock = await locks.acquire('key', { ttl });
  await fleet.clock.advance(ttl);
  expect([lock.held, await fleet.start().tryAcquire('key')]).toEqual([false, null]);
  await lock.release();
  expect(await fleet.store.inspect('key')).toBeUndefined();
});

it('ends a lock with renew: false at its ttl although the store keeps it for a whole session', async () => {
  const fleet = new VirtualFleet();
  const acquire: LockStore['acquire'] = (request) => fleet.store.acquire({ ...request, ttl: 10 * ttl });
  const locks = fleet.start(fleet.wrapStore({ acquire, renew: undefined }));
  const { signal } = await locks.acquire('key', { ttl, renew: false });
  await fleet.clock.advance(ttl);
  expect([signal.aborted, await fleet.store.inspect('key')]).toEqual([true, undefined]);
});

it('renews each lock in its own store', async () => {
  const { clock, store } = new VirtualFleet();
  const locks = fakeLockService({ stores: { default: store, jobs: memoryStore({ clock }) }, clock, ttl });
  const held = [await locks.acquire('a'), await locks.acquire('b', { store: 'jobs' })];
  await clock.advance(2 * ttl);
  expect(held).toMatchObject([{ held: true }, { held: true }]);
});

it('counts a shorter lease from its request, before the store has confirmed it', async () => {
  const fleet = new VirtualFleet();
  const process = new TestEngine(fleet.remoteStore({ renewalReply: () => ({ delay: ttl }) }), fleet.clock);
  const hold = await process.acquire('key', { ttl: 10 * ttl });
  void hold.lease.renew(ttl);
  expect(hold.remaining()).toBeLessThan(ttl);
});

it('limits an extension to the ttl of an unconfirmed acquisition, which may still arrive', async () => {
  const fleet = new VirtualFleet();
  const remote = fleet.remoteStore({ renewalReply: () => ({ delay: 500 }) });
  const acquire = jest.fn(remote.acquire).mockRejectedValueOnce(new Error('timeout'));
  const lock = fleet.track(fleet.start({ ...remote, acquire }).acquire('key', { ttl }));
  await fleet.clock.advance(100);
  const remaining = fleet.track(lock.value!.extend('1m'));
  await fleet.clock.advance(500);
  expect(remaining.value).toBeLessThan(ttl - 500);
});

it('limits an extension to the ttl of an unconfirmed renewal, which may still arrive', async () => {
  const fleet = new VirtualFleet();
  const remote = fleet.remoteStore({ renewalReply: (requested) => ({ delay: 0, lost: requested === ttl }) });
  const lock = await fleet.start(remote).acquire('key', { ttl });
  await fleet.clock.advance(ttl / 3 + 100);
  const remaining = fleet.track(lock.extend('1m'));
  await fleet.clock.advance(10);
  expect(remaining.value).toBeLessThan(ttl);
});

it('reports a loss, and not an outage, if a lock expires while extend() gets no reply', async () => {
  const fleet = new VirtualFleet();
  const locks = fleet.start(fleet.remoteStore({ renewalReply: () => ({ delay: ttl, lost: true }) }));
  const extension = fleet.track((await locks.acquire('key', { ttl })).extend('1m'));
  await fleet.clock.advance(ttl);
  expect(extension.error).toMatchObject({ code: 'LOCK_LOST' });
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

it('notifies at once a holder whose lock is granted while the forced release is on its way', async () => {
  const fleet = new VirtualFleet();
  const locks = fleet.start(
    fleet.wrapStore({ forceRelease: (key) => fleet.sleep(100).then(() => fleet.store.forceRelease(key)) }),
  );
  void locks.forceRelease('key');
  const { signal } = await locks.acquire('key');
  await fleet.clock.advance(100);
  expect(signal.aborted).toBe(true);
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
