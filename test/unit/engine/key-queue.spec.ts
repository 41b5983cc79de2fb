// The rules of `KeyQueue`, as callers and the store see them. `contended-or-unavailable.spec.ts` has those for the kind
// of a refusal, and `shared-leases.spec.ts` those for groups of readers.
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { WaitList } from '../../../lib/core/engine/waiting/wait-list.js';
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

describe('a request to the store', () => {
  it('is sent only for the first exclusive waiter', async () => {
    await hold(1, {});
    times(3, () => call({}));
    await fleet.clock.advance(1_000);
    expect(acquire).toHaveBeenCalledTimes(1);
  });

  it('is not sent for an exclusive waiter until a withdrawn one has ended', async () => {
    const controller = new AbortController();
    call({ signal: controller.signal });
    await fleet.clock.advance(ROUND_TRIP / 2);
    controller.abort();
    const next = call({});
    await fleet.clock.advance(0);
    expect(acquire).toHaveBeenCalledTimes(1);

    await fleet.clock.advance(2 * ROUND_TRIP);
    expect(next).toMatchObject({ value: { held: true }, settledAt: 2 * ROUND_TRIP });
  });

  it('ends only the waits of its mode if the store refuses it for good', async () => {
    acquire.mockRejectedValueOnce(Object.assign(new Error('no permission'), { retryable: false }));
    const calls = [call({ permits: 2 }), call({}), call({ permits: 2 })];
    await fleet.clock.advance(ROUND_TRIP);
    expect(calls).toMatchObject([
      { error: { code: 'LOCK_UNAVAILABLE' }, settledAt: 0 },
      { value: { held: true } },
      { error: { code: 'LOCK_UNAVAILABLE' }, settledAt: 0 },
    ]);
  });

  it.each<AcquireOptions>([{ permits: 2 }, { mode: 'shared' }])(
    'is not repeated if the store refuses a writer for good, and the waiter behind it goes on: %j',
    async (mode) => {
      acquire.mockRejectedValueOnce(Object.assign(new Error('no permission'), { retryable: false }));
      const calls = [call({}), call(mode)];
      await fleet.clock.advance(1_000);
      expect(calls).toMatchObject([
        { error: { code: 'LOCK_UNAVAILABLE' }, settledAt: 0 },
        { value: { held: true }, settledAt: ROUND_TRIP },
      ]);
      expect(acquire).toHaveBeenCalledTimes(2);
    },
  );
});

describe('the request of a waiter that gives up', () => {
  it('serves the next waiter, without a new request', async () => {
    await fleet.occupy('key', 200);
    const calls = [call({ wait: 100 }), call({}), call({})];
    await fleet.clock.advance(200);
    expect(calls).toEqual([
      { error: expect.any(LockContendedError), settledAt: 100 },
      { value: expect.anything(), settledAt: 200 },
      {},
    ]);
    expect(acquire).toHaveBeenCalledTimes(1);
  });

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

  it('keeps the rest of its group of readers ahead of a writer', async () => {
    const [holder] = await hold(1, {});
    call({ mode: 'shared', wait: 100 });
    const calls = [call({ mode: 'shared' }), call({ mode: 'shared' }), call({})];
    await fleet.clock.advance(200);
    await holder!.release();
    await fleet.clock.advance(ROUND_TRIP);
    expect(calls.map(({ value }) => value?.held)).toEqual([true, true, undefined]);
  });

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

describe('a grant', () => {
  it('goes to the first waiter, whichever request the store grants first', async () => {
    acquire.mockImplementationOnce((request) => fleet.sleep(3 * ROUND_TRIP).then(() => fleet.store.acquire(request)));
    const calls = times(2, () => call({ permits: 2 }));
    await fleet.clock.advance(3 * ROUND_TRIP);
    expect(calls.map(({ settledAt }) => settledAt)).toEqual([ROUND_TRIP, 3 * ROUND_TRIP]);
  });

  it('goes to a waiter with its ttl, if the store grants a later request first', async () => {
    acquire.mockImplementationOnce((request) => fleet.sleep(3 * ROUND_TRIP).then(() => fleet.store.acquire(request)));
    const calls = [call({ permits: 2, ttl: '1m' }), call({ permits: 2 })];
    await fleet.clock.advance(3 * ROUND_TRIP);
    expect(calls.map(({ settledAt }) => settledAt)).toEqual([3 * ROUND_TRIP, ROUND_TRIP]);
  });

  it('makes its waiter poll at once if it goes to an earlier one', async () => {
    acquire.mockResolvedValueOnce({ acquired: false, retryIn: 1_000 });
    const calls = times(2, () => call({ permits: 2 }));
    await fleet.clock.advance(2 * ROUND_TRIP);
    expect(served(calls)).toBe(2);
  });

  it('whose waiter changes twice gets the ttl of the last one, which does not wait for that', async () => {
    const service = fleet.start(fleet.remoteStore({ renewalReply: () => ({ delay: ROUND_TRIP }) }));
    await fleet.occupy('key', 200);
    fleet.track(service.acquire('key', { ttl: '1h', wait: 100 }));
    fleet.track(service.acquire('key', { ttl: '1m', wait: 210 }));
    const last = fleet.track(service.acquire('key', { ttl: '4s' }));
    await fleet.clock.advance(200 + ROUND_TRIP);
    expect(last.value?.held).toBe(true);
    expect((await fleet.store.inspect('key'))?.remaining).toBe(4_000);
  });

  it('that was made with a shorter ttl survives one failed renewal', async () => {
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
});

describe('a lease that is retained for minHold', () => {
  it('stops keeping the next waiter out as soon as it is lost', async () => {
    const holder = call({ minHold: 4_000 });
    await fleet.clock.advance(ROUND_TRIP);
    const next = call({});
    // The process learns of this from the renewal that retains the lease.
    await fleet.store.forceRelease('key');
    await holder.value!.release();
    await fleet.clock.advance(ROUND_TRIP);
    expect(next.value?.held).toBe(true);
  });

  it.each([
    [{ maxWaiters: 0 }, 1],
    [{ permits: 2 }, 2],
    [{ permits: 2, maxWaiters: 0 }, 2],
  ])('takes no room once it is lost, with %j', async (options, room) => {
    const holders = times(room, () => call({ ...options, minHold: 4_000 }));
    await fleet.clock.advance(ROUND_TRIP);
    await fleet.store.forceRelease('key');
    await Promise.all(holders.map(({ value }) => value!.release()));
    await fleet.clock.advance(ROUND_TRIP);
    const next = times(room, () => call(options));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(next)).toBe(room);

    // The end of minHold frees no more room.
    await fleet.clock.advance(4_000);
    acquire.mockClear();
    call(options);
    expect(acquire).not.toHaveBeenCalled();
  });

  it('does not shorten the retryAfter of a later cool-down once it is lost', async () => {
    const lost = call({ minHold: '1m' });
    await fleet.clock.advance(ROUND_TRIP);
    await fleet.store.forceRelease('key');
    await lost.value!.release();
    await fleet.clock.advance(45_000);
    const holder = call({ minHold: '1m' });
    await fleet.clock.advance(ROUND_TRIP);
    await holder.value!.release();
    const refused = call({ minHold: '1m', wait: 0 });
    await fleet.clock.advance(ROUND_TRIP);
    expect(refused.error).toMatchObject({ code: 'LOCK_CONTENDED', retryAfter: 60 });
  });
});

describe('a single attempt', () => {
  it('is refused at once if this process holds all permits', async () => {
    times(2, () => call({ permits: 2 }));
    await fleet.clock.advance(ROUND_TRIP);
    const attempt = call({ permits: 2, wait: 0 });
    await fleet.clock.advance(0);
    expect(attempt.error).toBeInstanceOf(LockContendedError);
  });

  it('is refused without a request when a writer of this process gets the key', async () => {
    call({});
    const reader = call({ mode: 'shared', wait: 0 });
    await fleet.clock.advance(ROUND_TRIP);
    expect(reader.error).toBeInstanceOf(LockContendedError);
    expect(acquire).toHaveBeenCalledTimes(1);
  });

  it('is refused when the withdrawn request that it was behind has ended', async () => {
    times(2, () => call({ permits: 2 }));
    await fleet.clock.advance(ROUND_TRIP);
    const writer = new AbortController();
    call({ signal: writer.signal });
    const attempt = call({ permits: 2, wait: 0 });
    writer.abort();
    await fleet.clock.advance(ROUND_TRIP);
    expect(attempt.error).toBeInstanceOf(LockContendedError);
  });

  it('is not refused because an attempt of another mode before it was', async () => {
    await hold(1, { mode: 'shared' });
    const calls = [call({ wait: 0 }), call({ mode: 'shared', wait: 0 })];
    await fleet.clock.advance(2 * ROUND_TRIP);
    expect(calls).toMatchObject([{ error: { code: 'LOCK_CONTENDED' } }, { value: { held: true } }]);
  });

  it('does not inherit a request that waits in the store, when the waiter before it gives up', async () => {
    await hold(2, { permits: 2 });
    const waiter = new AbortController();
    call({ permits: 2, signal: waiter.signal });
    await fleet.clock.advance(ROUND_TRIP);
    const attempt = call({ permits: 2, wait: 0 });
    waiter.abort();
    await fleet.clock.advance(ROUND_TRIP);
    expect(attempt.error).toBeInstanceOf(LockContendedError);
    expect(await entries()).toBe(0);
  });

  it('gets its own request while permits may be free, even after another request was blocked', async () => {
    await fleet.occupy('key', 100);
    call(PERMITS);
    await fleet.clock.advance(100 - ROUND_TRIP / 2);
    const attempts = times(50, () => call({ ...PERMITS, wait: 0 }));
    await fleet.clock.advance(ROUND_TRIP);
    expect(served(attempts)).toBe(50);
  });
});

describe('maxWaiters', () => {
  it('counts the readers behind an exclusive waiter, although permits may be free', async () => {
    call({});
    const readers = times(50, () => call({ mode: 'shared', maxWaiters: 2 }));
    await fleet.clock.advance(0);
    expect(readers.filter(({ error }) => error === undefined)).toEqual(readers.slice(0, 2));
  });

  it.each([0, 100])('limits a backlog for permits, if its calls arrive after %d ms', async (delay) => {
    await hold(100, PERMITS);
    const options = { ...PERMITS, maxWaiters: 20 };
    const calls = times(10, () => call(options));
    await fleet.clock.advance(delay);
    calls.push(...times(140, () => call(options)));
    await fleet.clock.advance(ROUND_TRIP);
    expect(calls.findIndex(({ error }) => error !== undefined)).toBe(21);
    expect(calls.filter(({ error }) => error === undefined)).toHaveLength(21);
  });

  it.each([100, 1_000])('of %d costs no walk of the queue for each arrival or turn', async (maxWaiters) => {
    const walks = jest.spyOn(WaitList.prototype, 'toArray');
    const use = (service: LockService) =>
      fleet.track(service.withLock('key', { permits: 2, maxWaiters, wait: '1m' }, () => fleet.sleep(30)));
    times(50, () => use(rival));
    const calls = [use(locks)];
    await fleet.clock.advance(ROUND_TRIP);
    calls.push(...times(299, () => use(locks)));
    await fleet.clock.advance(30_000);
    expect(calls.filter(({ error }) => error === undefined)).toHaveLength(Math.min(300, maxWaiters + 1));
    expect(walks.mock.calls.length).toBeLessThan(5);
    walks.mockRestore();
  });
});

describe('a backlog', () => {
  it.each<[AcquireOptions, number, AcquireOptions]>([
    [PERMITS, 100, PERMITS],
    [{ mode: 'shared', minHold: '1s' }, 1, {}],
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
