import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  LockContendedError,
  type AcquireOptions,
  type Lock,
  type LockService,
  type LockStore,
} from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const ROUND_TRIP = 20;
const PERMITS = { permits: 100 };

let fleet: VirtualFleet;
let locks: LockService;
let rival: LockService;
let acquire: jest.Mock<LockStore['acquire']>;
let inspect: jest.Mock<LockStore['inspect']>;

beforeEach(() => {
  fleet = new VirtualFleet();
  acquire = jest.fn((request) => fleet.sleep(ROUND_TRIP).then(() => fleet.store.acquire(request)));
  inspect = jest.fn((key) => fleet.store.inspect(key));
  locks = fleet.start(fleet.wrapStore({ acquire, inspect }));
  rival = fleet.start();
});

const times = <T>(length: number, make: () => T): T[] => Array.from({ length }, make);
const call = (options: AcquireOptions) => fleet.track(locks.acquire('key', options));
const hold = (count: number, options: AcquireOptions) => Promise.all(times(count, () => rival.acquire('key', options)));
const entries = async () => (await fleet.store.inspect('key'))?.waiters;
const served = (calls: readonly { value?: Lock }[]) => calls.filter(({ value }) => value !== undefined).length;

describe('the request of a waiter that gives up', () => {
  it.each<AcquireOptions>([{}, { permits: 2 }, { mode: 'shared' }])(
    'keeps its position for the next waiter of its mode, behind another mode: %j',
    async (mode) => {
      const [holder] = await hold(1, {});
      call({ ...mode, wait: 100 });
      await fleet.clock.advance(ROUND_TRIP);
      fleet.track(fleet.start().acquire('key'));
      const between = call('permits' in mode || 'mode' in mode ? {} : { permits: 3 });
      const heir = call(mode);
      await fleet.clock.advance(200);
      await holder!.release();
      await fleet.clock.advance(ROUND_TRIP);
      expect([between, heir].map(({ value }) => value?.held)).toEqual([undefined, true]);
    },
  );

  it('lets only one waiter pass an exclusive one', async () => {
    const [holder] = await hold(1, {});
    call({ permits: 5, wait: 100 });
    const calls = [call({}), call({ permits: 5 }), call({ permits: 5 })];
    await fleet.clock.advance(200);
    await holder!.release();
    await fleet.clock.advance(200);
    expect(calls.map(({ value }) => value?.held)).toEqual([undefined, true, undefined]);
  });

  it('is withdrawn if every waiter of its mode has one', async () => {
    await hold(1, {});
    for (const wait of [100, 5_000, 5_000]) call({ permits: 5, wait });
    await fleet.clock.advance(200);
    expect(await entries()).toBe(2);
  });
});

it('refuses a single attempt at once if this process holds all permits', async () => {
  times(2, () => call({ permits: 2 }));
  await fleet.clock.advance(ROUND_TRIP);
  const attempt = call({ permits: 2, wait: 0 });
  await fleet.clock.advance(0);
  expect(attempt.error).toBeInstanceOf(LockContendedError);
});

it('gives a grant to the first waiter, whichever request the store grants first', async () => {
  acquire.mockImplementationOnce((request) => fleet.sleep(3 * ROUND_TRIP).then(() => fleet.store.acquire(request)));
  const calls = times(2, () => call({ permits: 2 }));
  await fleet.clock.advance(3 * ROUND_TRIP);
  expect(calls.map(({ settledAt }) => settledAt)).toEqual([ROUND_TRIP, 3 * ROUND_TRIP]);
});

it('gives a grant to a waiter with its ttl, if the store grants a later request first', async () => {
  acquire.mockImplementationOnce((request) => fleet.sleep(3 * ROUND_TRIP).then(() => fleet.store.acquire(request)));
  const calls = [call({ permits: 2, ttl: '1m' }), call({ permits: 2 })];
  await fleet.clock.advance(3 * ROUND_TRIP);
  expect(calls.map(({ settledAt }) => settledAt)).toEqual([3 * ROUND_TRIP, ROUND_TRIP]);
});

it('polls at once for a waiter whose grant has gone to an earlier one', async () => {
  acquire.mockResolvedValueOnce({ acquired: false, retryIn: 1_000 });
  const calls = times(2, () => call({ permits: 2 }));
  await fleet.clock.advance(2 * ROUND_TRIP);
  expect(served(calls)).toBe(2);
});

it('keeps a group of readers ahead of a writer when its first reader gives up', async () => {
  const [holder] = await hold(1, {});
  call({ mode: 'shared', wait: 100 });
  const calls = [call({ mode: 'shared' }), call({ mode: 'shared' }), call({})];
  await fleet.clock.advance(200);
  await holder!.release();
  await fleet.clock.advance(ROUND_TRIP);
  expect(calls.map(({ value }) => value?.held)).toEqual([true, true, undefined]);
});

it('ends only the waits of the mode that the store refuses for good', async () => {
  acquire.mockRejectedValueOnce(Object.assign(new Error('no permission'), { retryable: false }));
  const calls = [call({ permits: 2 }), call({}), call({ permits: 2 })];
  await fleet.clock.advance(ROUND_TRIP);
  expect(calls).toMatchObject([
    { error: { code: 'LOCK_UNAVAILABLE' }, settledAt: 0 },
    { value: { held: true } },
    { error: { code: 'LOCK_UNAVAILABLE' }, settledAt: 0 },
  ]);
});

it('sets the ttl of a lease whose waiter changes twice, without making the last one wait for that', async () => {
  const service = fleet.start(fleet.remoteStore({ renewalReply: () => ({ delay: ROUND_TRIP }) }));
  await fleet.occupy('key', 200);
  fleet.track(service.acquire('key', { ttl: '1h', wait: 100 }));
  fleet.track(service.acquire('key', { ttl: '1m', wait: 210 }));
  const last = fleet.track(service.acquire('key', { ttl: '4s' }));
  await fleet.clock.advance(200 + ROUND_TRIP);
  expect(last.value?.held).toBe(true);
  expect((await fleet.store.inspect('key'))?.remaining).toBe(4_000);
});

it('keeps an inherited lease with a shorter ttl if one renewal fails', async () => {
  const renew = jest.fn<NonNullable<LockStore['renew']>>((requests) => fleet.store.renew!(requests));
  renew.mockImplementationOnce((requests) => fleet.sleep(ROUND_TRIP).then(() => fleet.store.renew!(requests)));
  renew.mockRejectedValueOnce(new Error('no reply'));
  const service = fleet.start(fleet.wrapStore({ renew }));
  await fleet.occupy('key', 200);
  fleet.track(service.acquire('key', { ttl: '1m', wait: 100 }));
  fleet.track(service.acquire('key', { ttl: '2s', wait: 210 }));
  const last = fleet.track(service.acquire('key', { ttl: '30s' }));
  await fleet.clock.advance(10_000);
  expect(last.value?.held).toBe(true);
});

describe('a backlog', () => {
  it.each<[AcquireOptions, number, AcquireOptions]>([
    [PERMITS, 100, PERMITS],
    [{ mode: 'shared', renew: false }, 1, {}],
  ])('of %j puts 8 requests into the queue of the store', async (mode, holders, holdersMode) => {
    await hold(holders, holdersMode);
    times(150, () => call(mode));
    await fleet.clock.advance(1_000);
    expect(acquire.mock.calls.filter(([{ wait }]) => wait)).toHaveLength(8);

    acquire.mockClear();
    times(150, () => call(mode));
    await fleet.clock.advance(1_000);
    expect(acquire).not.toHaveBeenCalled();
    expect(await entries()).toBe(8);
  });

  it.each([100, 60])('takes %d free permits in one round trip', async (free) => {
    await hold(100 - free, PERMITS);
    const calls = times(150, () => call(PERMITS));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(calls)).toBe(free);
  });

  it('takes free permits at once from a store that reports a status before it has decided', async () => {
    acquire.mockImplementation((request) => {
      if (request.wait) request.onStatus({ kind: 'contended', queued: false });
      return fleet.sleep(ROUND_TRIP).then(() => fleet.store.acquire(request));
    });
    const calls = times(100, () => call({ ...PERMITS, maxWaiters: 0 }));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(calls)).toBe(100);
  });

  it('takes permits that become free together in three more round trips', async () => {
    const holders = await hold(100, PERMITS);
    const calls = times(150, () => call(PERMITS));
    await fleet.clock.advance(1_000);
    await Promise.all(holders.map((holder) => holder.release()));
    await fleet.clock.advance(3 * ROUND_TRIP);
    expect(served(calls)).toBe(100);
  });

  it('takes free permits in one round trip again after the contention, while a holder remains', async () => {
    const holders = await hold(99, PERMITS);
    const [, blocked] = times(2, () => call({ ...PERMITS, wait: 100 }));
    await fleet.clock.advance(1_000);
    expect(blocked!.error).toBeInstanceOf(LockContendedError);
    await Promise.all(holders.map((holder) => holder.release()));
    const calls = times(99, () => call(PERMITS));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(calls)).toBe(99);
  });

  it('sends one request for each permit that becomes free on its own', async () => {
    const holders = await hold(100, PERMITS);
    times(150, () => call(PERMITS));
    await fleet.clock.advance(1_000);
    acquire.mockClear();
    for (const holder of holders.slice(0, 20)) {
      await holder.release();
      await fleet.clock.advance(2 * ROUND_TRIP);
    }
    expect(acquire).toHaveBeenCalledTimes(20);
  });

  it('does not request all permits again because one was granted at once', async () => {
    const holders = await hold(100, PERMITS);
    const calls = times(150, () => call(PERMITS));
    await fleet.clock.advance(1_000);
    acquire.mockClear();
    await Promise.all(holders.slice(0, 9).map((holder) => holder.release()));
    await fleet.clock.advance(1_000);
    expect(served(calls)).toBe(9);
    expect(acquire.mock.calls.length).toBeLessThan(20);
  });

  it.each([10, 4, 0])('of single attempts sends one request for each permit, with %d free', async (free) => {
    await hold(10 - free, { permits: 10 });
    const calls = times(1_000, () => call({ permits: 10, wait: 0 }));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(calls)).toBe(free);
    expect(calls.filter(({ error }) => error instanceof LockContendedError)).toHaveLength(1_000 - free);
    expect(acquire).toHaveBeenCalledTimes(10);
  });

  it('does not form from single attempts, although some permit is always being requested', async () => {
    const waits: number[] = [];
    for (let count = 0; count < 500; count += 1) {
      const calledAt = fleet.clock.now();
      const noteWait = () => waits.push(fleet.clock.now() - calledAt);
      const use = () => (noteWait(), fleet.sleep(30));
      void locks.withLock('key', { permits: 20, wait: 0 }, use).catch(noteWait);
      await fleet.clock.advance(count < 20 ? 2 : 1);
    }
    await fleet.clock.advance(10_000);
    expect(Math.max(...waits)).toBeLessThanOrEqual(2 * ROUND_TRIP);
  });

  it('retries 8 requests during an outage', async () => {
    acquire.mockImplementation(() => fleet.sleep(ROUND_TRIP).then(() => Promise.reject(new Error('timeout'))));
    times(150, () => call(PERMITS));
    await fleet.clock.advance(ROUND_TRIP);
    acquire.mockClear();
    await fleet.clock.advance(1_000);
    expect(new Set(acquire.mock.calls.map(([{ owner }]) => owner)).size).toBe(8);
  });

  it.each([0, 100])('is limited by maxWaiters, if its calls arrive after %d ms', async (delay) => {
    await hold(100, PERMITS);
    const options = { ...PERMITS, maxWaiters: 20 };
    const calls = times(10, () => call(options));
    await fleet.clock.advance(delay);
    calls.push(...times(140, () => call(options)));
    await fleet.clock.advance(ROUND_TRIP);
    expect(calls.findIndex(({ error }) => error !== undefined)).toBe(21);
    expect(calls.filter(({ error }) => error === undefined)).toHaveLength(21);
  });

  it.each<AcquireOptions>([{}, PERMITS])('of %j does not inspect the key for each timeout', async (mode) => {
    await hold(1, {});
    for (let elapsed = 0; elapsed < 1_000; elapsed += 2) {
      call({ ...mode, wait: 2_000 });
      await fleet.clock.advance(2);
    }
    await fleet.clock.advance(3_000);
    expect(inspect.mock.calls.length).toBeLessThan(25);
  });
});
