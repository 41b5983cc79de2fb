// A call that waits behind a lease of its own process sends no request, so nothing in the store wakes it.
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { AcquireOptions, LockService, LockStore } from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const LONG = { ttl: '5m', wait: '10m' } as const;

let fleet: VirtualFleet;
let locks: LockService;
let inspect: jest.Mock<LockStore['inspect']>;

beforeEach(() => {
  fleet = new VirtualFleet();
  inspect = jest.fn((key) => fleet.store.inspect(key));
  locks = fleet.start(fleet.wrapStore({ inspect }));
});

const call = (options: AcquireOptions = {}) => fleet.track(locks.acquire('key', { ...LONG, ...options }));

async function holding(options: AcquireOptions = {}) {
  const holder = call(options);
  await fleet.clock.advance(0);
  return holder.value!;
}

describe('after a forced release by another process', () => {
  it.each([{}, { renew: false }, { permits: 2 }])(
    'a local waiter gets the key within a second: %j',
    async (options) => {
      const holders = [await holding(options), ...('permits' in options ? [await holding(options)] : [])];
      const waiter = call(options);
      await fleet.clock.advance(10_500);
      expect(waiter.value).toBeUndefined();
      await fleet.start().forceRelease('key');
      await fleet.clock.advance(1_000);
      expect(waiter.value?.held).toBe(true);
      expect(holders.filter(({ signal }) => !signal.aborted)).toEqual([]);
    },
  );

  it('a waiter that arrived before the grant of the lease does too', async () => {
    await fleet.occupy('key', 5_000);
    const [holder, waiter] = [call(), call()];
    await fleet.clock.advance(10_000);
    await fleet.start().forceRelease('key');
    await fleet.clock.advance(1_000);
    expect([holder.value?.held, waiter.value?.held]).toEqual([false, true]);
  });

  it.each([{}, { minHold: '1h' }] as const)(
    'single attempts stop being refused within a second: %j',
    async (options) => {
      const holder = await holding(options);
      if ('minHold' in options) await holder.release();
      await fleet.clock.advance(5_000);
      await fleet.start().forceRelease('key');
      call({ wait: 0 });
      await fleet.clock.advance(1_000);
      expect((await holding({ wait: 0 })).held).toBe(true);
    },
  );

  it('the holder is told at once if the store reports it', async () => {
    const store = fleet.wrapStore({});
    const holder = await fleet.start(store).acquire('key', LONG);
    await fleet.store.forceRelease('key');
    store.onEviction!('key');
    await fleet.clock.advance(0);
    expect(holder.signal.aborted).toBe(true);
  });

  it('a store without renewals ends the lease on its inspection alone', async () => {
    locks = fleet.start(fleet.wrapStore({ renew: undefined }));
    const [holder, waiter] = [await holding(), call()];
    await fleet.store.forceRelease('key');
    await fleet.clock.advance(1_000);
    expect([holder.held, waiter.value?.held]).toEqual([false, true]);
  });
});

describe('a lease that is still in the store', () => {
  it('is read once a second, however many calls wait, and only while they do', async () => {
    await holding();
    await fleet.clock.advance(10_000);
    expect(inspect).not.toHaveBeenCalled();
    for (let index = 0; index < 100; index += 1) call({ wait: 4_500 });
    await fleet.clock.advance(60_000);
    expect(inspect).toHaveBeenCalledTimes(5);
  });

  it.each([0, 200])('is read in turn with those of other keys, from a store that takes %i ms', async (delay) => {
    const held: unknown[] = [];
    let [inFlight, mostInFlight] = [0, 0];
    inspect.mockImplementation(async (key) => {
      mostInFlight = Math.max(mostInFlight, (inFlight += 1));
      await fleet.sleep(delay);
      inFlight -= 1;
      return fleet.store.inspect(key);
    });
    for (let index = 0; index < 400; index += 1)
      void locks.acquire(`key:${index >> 1}`, LONG).then((lock) => held.push(lock));
    await fleet.clock.advance(3_000);
    expect(inspect.mock.calls.length).toBeLessThanOrEqual(101);
    await fleet.clock.advance(45_000);
    expect([mostInFlight, new Set(inspect.mock.calls.flat()).size]).toEqual([1, 200]);
  });

  it('is not read while a busy key passes from call to call', async () => {
    for (let index = 0; index < 100; index += 1) void locks.withLock('key', LONG, () => fleet.sleep(100));
    await fleet.clock.advance(11_000);
    expect(inspect).not.toHaveBeenCalled();
  });

  it.each([
    ['fails', () => Promise.reject(new Error('no reply'))],
    ['misses it, as Redlock can with a node down', async () => undefined],
  ])('survives an inspection that %s', async (_, reply) => {
    inspect.mockImplementation(reply);
    const [holder, waiter] = [await holding(), call()];
    await fleet.clock.advance(10_000);
    expect([holder.held, waiter.value]).toEqual([true, undefined]);
  });

  it('is not prolonged by that, if it is not to be renewed', async () => {
    inspect.mockResolvedValue(undefined);
    await holding({ ttl: '20s', renew: false });
    call();
    await fleet.clock.advance(10_000);
    expect((await fleet.store.inspect('key'))?.remaining).toBeLessThanOrEqual(10_000);
  });

  it('survives on a store that has neither renewals nor owners to show', async () => {
    locks = fleet.start(fleet.wrapStore({ renew: undefined, inspect: async () => ({ label: 'shop-1' }) }));
    const holder = await holding();
    call();
    await fleet.clock.advance(10_000);
    expect(holder.held).toBe(true);
  });
});
