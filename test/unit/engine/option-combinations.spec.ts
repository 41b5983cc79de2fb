import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import {
  isLockError,
  LockContendedError,
  LockUnavailableError,
  LockLostError,
  type Lock,
  type LockOptions,
  type LockService,
} from '../../../lib/index.js';
import type { AcquireRequest } from '../../../lib/stores/index.js';
import { VirtualFleet, type Outcome } from '../../support/fakes/virtual-fleet.js';
import { collectGarbage } from '../../support/garbage.js';

let fleet: VirtualFleet;
let locks: LockService;

beforeEach(() => {
  fleet = new VirtualFleet();
  locks = fleet.start();
});

describe('several keys', () => {
  it('keeps the first key while it waits longer than maxHold for the second', async () => {
    await fleet.occupy('b', 700);
    const call = fleet.track(locks.withLock(['a', 'b'], { maxHold: '500ms' }, (lock) => lock.held));
    await fleet.clock.advance(600);
    expect(await fleet.start().tryAcquire('a')).toBeNull();
    await fleet.clock.advance(100);
    expect(call).toEqual({ value: true, settledAt: 700 });
  });

  it('counts maxHold from when all keys are held', async () => {
    await fleet.occupy('b', 300);
    const call = fleet.track(
      locks.withLock(
        ['a', 'b'],
        { maxHold: '500ms' },
        ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
      ),
    );
    await fleet.clock.advance(1_000);
    expect(call.settledAt).toBe(800);
  });

  it('counts minHold from when all keys are held', async () => {
    await fleet.occupy('b', 300);
    void locks.withLock(['a', 'b'], { minHold: '500ms' }, () => undefined);
    await fleet.clock.advance(790);
    expect(await locks.list()).toHaveLength(2);
    await fleet.clock.advance(30);
    expect(await locks.list()).toEqual([]);
  });

  it('does not run the callback when a key expired during the wait for the next', async () => {
    await fleet.occupy('b', 700);
    const callback = jest.fn();
    const call = fleet.track(locks.withLock(['a', 'b'], { ttl: '500ms', renew: false }, callback));
    await fleet.clock.advance(700);
    expect(callback).not.toHaveBeenCalled();
    expect(call.error).toBeInstanceOf(LockLostError);
    expect(await locks.list()).toEqual([]);
  });

  it('does not run the callback when a key was force-released during the wait for the next', async () => {
    await fleet.occupy('b', 700);
    const callback = jest.fn();
    const call = fleet.track(locks.withLock(['a', 'b'], { ttl: '900ms', onContended: 'skip' }, callback));
    await fleet.clock.advance(100);
    await fleet.start().forceRelease('a');
    await fleet.clock.advance(600);
    expect(callback).not.toHaveBeenCalled();
    expect(call.error).toBeInstanceOf(LockLostError);
  });

  it.each(['a', 'b'])('are lost together when %s is lost', async (key) => {
    const seen: boolean[] = [];
    const call = locks.withLock(['a', 'b'], { onLost: 'throw' }, async (lock) => {
      await locks.forceRelease(key);
      seen.push(lock.held, !lock.signal.aborted, await lock.release());
    });
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST', key });
    expect(seen).toEqual([false, false, false]);
  });

  it('have no common token if the store counts tokens for each key', async () => {
    const service = fleet.start(fleet.wrapStore({ guarantees: { ...fleet.store.guarantees, fencing: 'per-key' } }));
    await expect(service.withLock(['a', 'b'], (lock) => lock.fencingToken)).rejects.toThrow('no single token');
  });

  it('are all extended by extend()', async () => {
    await locks.withLock(['a', 'b'], { ttl: '500ms', renew: false }, async (lock) => {
      await lock.extend('1m');
      expect(await locks.list()).toMatchObject([{ remaining: 60_000 }, { remaining: 60_000 }]);
    });
  });

  it.each(['a', 'b'])(
    'do not take over %s by hand-off if a newer token would cover a key that is gone',
    async (key) => {
      const first = await locks.acquire(key);
      await fleet.store.forceRelease(key);
      await fleet.occupy(key, 1_000);
      const callback = jest.fn();
      fleet.track(locks.withLock(['a', 'b'], { wait: 100 }, callback));
      await fleet.clock.advance(0);
      await first.release();
      await fleet.clock.advance(100);
      expect(callback).not.toHaveBeenCalled();
    },
  );

  it('take over their last key by hand-off if it has the newest token, and pass it on', async () => {
    await fleet.occupy('b', 100);
    const tokens: bigint[] = [];
    for (const keys of [['b'], ['a', 'b'], ['b']]) {
      fleet.track(locks.withLock(keys, (lock) => tokens.push(lock.fencingToken)));
      await fleet.clock.advance(1);
    }
    await fleet.clock.advance(100);
    expect(tokens.map((token) => token - tokens[0]!)).toEqual([0n, 1n, 2n]);
    expect(await locks.withLock('a', (lock) => lock.fencingToken)).toBeGreaterThan(tokens[1]!);
  });

  it('keeps no key for minHold when the call is refused', async () => {
    await fleet.occupy('b', 700);
    const call = fleet.track(locks.withLock(['a', 'b'], { wait: 100, minHold: '10s' }, jest.fn()));
    await fleet.clock.advance(100);
    expect(call.error).toBeInstanceOf(LockContendedError);
    expect(await locks.inspect('a')).toBeUndefined();
  });

  it('gives up at the end of wait when the store takes longer to grant free keys', async () => {
    const remote = fleet.start(fleet.remoteStore({ acquireDelay: 600 }));
    const keys = Array.from({ length: 100 }, (_, index) => `item:${index}`);
    const call = fleet.track(remote.withLock(keys, { wait: 500 }, jest.fn()));
    await fleet.clock.advance(3_000);
    expect(call.settledAt).toBeLessThanOrEqual(500);
    expect(isLockError(call.error)).toBe(true);
    expect(await locks.list()).toEqual([]);
  });
});

it.each([[['b']], [['a', 'b']]])(
  'never starts a callback whose lease expires just after the grant of %j',
  async (keys) => {
    const outcomes = new Set<unknown>();
    // Other code blocks the event loop at each step between the request and the callback.
    for (let steps = 0; steps < 30; steps += 1) {
      fleet = new VirtualFleet();
      locks = fleet.start();
      // Only 'b' expires, because 'a' has the lease of the outer call.
      const outcome = await locks.withLock('a', { ttl: '1h' }, async () => {
        const call = fleet.track(locks.withLock(keys, { ttl: '500ms', wait: 0, reentrant: true }, (lock) => lock.held));
        for (let step = 0; step < steps; step += 1) await Promise.resolve();
        fleet.block(500);
        await fleet.clock.advance(0);
        return call;
      });
      outcomes.add(outcome.error instanceof LockLostError ? 'lost' : outcome.value);
    }
    expect([...outcomes]).toEqual(expect.arrayContaining(['lost', true]));
    expect(outcomes).not.toContain(false);
  },
);

describe('a lease that changes over a slow network', () => {
  /** Lets another process compete for the key, and returns the first time at which both consider it theirs. */
  async function firstOverlap(holder: Outcome<Lock>): Promise<number | undefined> {
    let rival: Lock | null = null;
    while (fleet.clock.now() < 10_000) {
      await fleet.clock.advance(50);
      rival ??= await locks.tryAcquire('key');
      if (holder.value?.held && rival?.held) return fleet.clock.now();
    }
    expect(holder.value?.held || rival?.held).toBe(true);
    return undefined;
  }

  it('has one holder when a waiter inherits a request with a longer ttl and the reply to the change is lost', async () => {
    const renewalReply = () => (fleet.clock.now() < 2_500 ? { delay: 2_500, lost: true } : { delay: 0 });
    const remote = fleet.start(fleet.remoteStore({ renewalReply }));
    await fleet.occupy('key', 200);
    const first = fleet.track(remote.acquire('key', { ttl: '30s', wait: 100 }));
    const second = fleet.track(remote.acquire('key', { ttl: '4s', wait: '20s' }));
    await fleet.clock.advance(200);
    expect(first.error).toBeInstanceOf(LockContendedError);
    expect(await firstOverlap(second)).toBeUndefined();
  });

  it.each([
    ['is late', { delay: 2_000 }],
    ['is lost', { delay: 200, lost: true }],
    ['overtakes that of the extension', { delay: 10 }],
  ])('has one holder when extend() races a renewal whose reply %s', async (_, reply) => {
    const remote = fleet.start(fleet.remoteStore({ renewalReply: (ttl) => (ttl === 900 ? reply : { delay: 150 }) }));
    const holder = fleet.track(remote.acquire('key', { ttl: '900ms' }));
    // The first renewal is due after about 300 ms, while the extension is in flight.
    await fleet.clock.advance(200);
    const extension = fleet.track(holder.value!.extend('1m'));
    expect(await firstOverlap(holder)).toBeUndefined();
    expect(extension.value).toBeGreaterThan(55_000);
  });
});

describe('maxWaiters', () => {
  const burst = (size: number, options: LockOptions) =>
    Array.from({ length: size }, () =>
      fleet.track(locks.withLock('pool', { ...options, maxWaiters: 2 }, () => fleet.sleep(100))),
    );

  it.each([{ permits: 10 }, { mode: 'shared' as const }])(
    'refuses no call that has room to run (%j)',
    async (options) => {
      const calls = burst(10, options);
      await fleet.clock.advance(100);
      expect(calls).toEqual(Array(10).fill({ settledAt: 100 }));
    },
  );

  it('refuses only the calls beyond the permits and the queue', async () => {
    const calls = burst(15, { permits: 10 });
    await fleet.clock.advance(200);
    expect(calls).toEqual([
      ...Array(10).fill({ settledAt: 100 }),
      ...Array(2).fill({ settledAt: 200 }),
      ...Array(3).fill({ settledAt: 0, error: expect.any(LockContendedError) }),
    ]);
  });
});

describe('callers that share a timer', () => {
  it("does not report one caller's loss in the async context of another", async () => {
    const user = new AsyncLocalStorage<string>();
    const seen: unknown[][] = [];
    const record = () => void seen.push([user.getStore(), locks.current()?.key]);
    locks.on('lost', record);
    // This caller's renewal is due first, so its call schedules the timer.
    void user.run('alice', () =>
      locks.withLock('alice:outer', () => locks.withLock('alice:inner', { ttl: '300ms' }, () => fleet.sleep(1_000))),
    );
    await fleet.clock.advance(0);
    void user.run('bob', () =>
      locks.withLock('bob', { maxHold: '500ms' }, ({ signal }) => {
        signal.addEventListener('abort', record);
        return fleet.sleep(1_000);
      }),
    );
    await fleet.clock.advance(1_000);
    expect(seen).toHaveLength(2);
    expect(seen.flat()).not.toContainEqual(expect.stringContaining('alice'));
  });

  it('ends a wait on time during a steady stream of new locks', async () => {
    await fleet.occupy('busy', 1_000);
    // The second wait ends less than one timer tick after the first.
    fleet.track(locks.acquire('busy', { wait: 100 }));
    await fleet.clock.advance(0.5);
    const call = fleet.track(locks.acquire('busy', { wait: 100 }));
    while (fleet.clock.now() < 300) {
      await locks.withLock(`item:${fleet.clock.now()}`, () => undefined);
      await fleet.clock.advance(0.5);
    }
    await fleet.clock.advance(10);
    expect(call.error).toBeInstanceOf(LockContendedError);
    expect(call.settledAt).toBeLessThanOrEqual(102);
  });
});

describe('a store that wraps another', () => {
  it('can copy a request with spread syntax', async () => {
    let copy: AcquireRequest | undefined;
    const prefixed = fleet.wrapStore({
      acquire: (request) => {
        copy = { ...request, key: `tenant:${request.key}` };
        return fleet.store.acquire(copy);
      },
    });
    await fleet.occupy('tenant:key', 1_000);
    const call = fleet.track(fleet.start(prefixed).acquire('key', { wait: 100 }));
    await fleet.clock.advance(100);
    expect(copy?.signal).toHaveProperty('aborted', true);
    expect(call.error).toBeInstanceOf(LockContendedError);
  });
});

describe('a lease that outlives its caller', () => {
  it('is renewed in time for a successor with a much shorter ttl', async () => {
    await fleet.occupy('a', 200);
    fleet.track(locks.acquire('a', { ttl: '30s', wait: 100 }));
    const successor = fleet.track(locks.acquire('a', { ttl: '900ms' }));
    await fleet.clock.advance(3_000);
    expect(successor.value?.held).toBe(true);
  });

  it("reports an outage when the store does not confirm the successor's ttl", async () => {
    await fleet.occupy('a', 200);
    const remote = fleet.start(fleet.remoteStore({ renewalReply: () => ({ delay: 5_000, lost: true }) }));
    fleet.track(remote.acquire('a', { ttl: '30s', wait: 100 }));
    const successor = fleet.track(remote.acquire('a', { ttl: '4s', wait: 2_000 }));
    await fleet.clock.advance(2_000);
    expect(successor.error).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });

  it("is not passed to a successor with its predecessor's ttl", async () => {
    await fleet.occupy('a', 200);
    const service = fleet.start(fleet.wrapStore({ renew: () => Promise.reject(new Error('timeout')) }));
    fleet.track(service.acquire('a', { ttl: '1h', wait: 100 }));
    const successor = fleet.track(service.acquire('a', { ttl: '4s' }));
    await fleet.clock.advance(500);
    expect(successor.value?.held).toBe(true);
    expect((await locks.inspect('a'))?.remaining).toBeLessThanOrEqual(4_000);
  });

  it('is given back to the store when it is force-released during minHold', async () => {
    const abandon = jest.fn((key: string, owner: string) => fleet.store.abandon(key, owner));
    const service = fleet.start(fleet.wrapStore({ abandon }));
    await service.withLock('a', { minHold: '10s' }, () => undefined);
    await service.forceRelease('a');
    expect(abandon).toHaveBeenCalledWith('a', expect.any(String));
  });
});

describe('wait: 0 behind other callers during an outage', () => {
  const unavailableAt = (settledAt: number) => ({ error: { code: 'LOCK_UNAVAILABLE' }, settledAt });
  const refuse = () => Promise.reject(new Error('connection refused'));

  it('does not wait for their backoff', async () => {
    const service = fleet.start(fleet.wrapStore({ acquire: refuse }));
    fleet.track(service.acquire('a'));
    await fleet.clock.advance(2_000);
    const call = fleet.track(service.tryAcquire('a'));
    await fleet.clock.advance(1_000);
    expect(call).toMatchObject(unavailableAt(2_000));
  });

  it('does not mistake their unconfirmed grant for another holder', async () => {
    const acquire = (request: AcquireRequest) =>
      fleet.store
        .acquire(request)
        .then(() => fleet.sleep(100))
        .then(refuse);
    const service = fleet.start(fleet.wrapStore({ acquire }));
    fleet.track(service.acquire('a'));
    await fleet.clock.advance(150);
    const call = fleet.track(service.tryAcquire('a'));
    await fleet.clock.advance(1_000);
    expect(call).toMatchObject(unavailableAt(150));
  });

  it('fails with the first timeout, whatever its mode', async () => {
    const service = fleet.start(fleet.wrapStore({ acquire: () => fleet.sleep(100).then(refuse) }));
    fleet.track(service.tryAcquire('a'));
    const call = fleet.track(service.tryAcquire('a', { mode: 'shared' }));
    await fleet.clock.advance(1_000);
    expect(call).toMatchObject(unavailableAt(100));
  });

  it('does not wait for a store that is silent after a failed status refresh', async () => {
    await fleet.occupy('a', 10_000);
    const service = fleet.start(fleet.wrapStore({ inspect: refuse }));
    fleet.track(service.acquire('a', { wait: Infinity }));
    fleet.track(service.acquire('a', { wait: 1_000 }));
    await fleet.clock.advance(2_000);
    const call = fleet.track(service.tryAcquire('a'));
    await fleet.clock.advance(1_000);
    expect(call).toMatchObject(unavailableAt(2_000));
  });
});

it('reports a full queue as an outage once the store has gone silent', async () => {
  await fleet.occupy('a', 10_000);
  const service = fleet.start(fleet.wrapStore({ inspect: () => new Promise(() => undefined) }));
  for (const wait of [2_000, 2_000]) fleet.track(service.acquire('a', { wait }));
  await fleet.clock.advance(500);
  await expect(service.acquire('a', { maxWaiters: 1 })).rejects.toThrow(LockContendedError);
  await fleet.clock.advance(1_000);
  await expect(service.acquire('a', { maxWaiters: 1 })).rejects.toThrow(LockUnavailableError);
});

it('applies maxWaiters to readers behind a waiting writer', async () => {
  const service = fleet.start();
  await service.acquire('a', { mode: 'shared' });
  fleet.track(service.acquire('a'));
  const readers = [1, 2, 3].map(() => fleet.track(service.acquire('a', { mode: 'shared', maxWaiters: 2 })));
  await fleet.clock.advance(1);
  expect(readers.map(({ error }) => error instanceof LockContendedError)).toEqual([false, true, true]);
});

it('does not fence out a holder by its own reentrant call with further keys', async () => {
  const service = fleet.start();
  await service.withLock('a', async (outer) => {
    const innerToken = await service.withLock(['a', 'b'], { reentrant: true }, (inner) => inner.fencingToken);
    expect(outer.fencingToken).toBe(innerToken);
  });
});

it('does not pass an extension on to the next holder', async () => {
  const service = fleet.start();
  const first = await service.acquire('a', { ttl: 1_000 });
  const next = service.acquire('a', { ttl: 1_000 });
  await first.extend('1h');
  await first.release();
  expect((await next).remaining()).toBeLessThanOrEqual(1_000);
});

it('frees the abort listeners of a call with several keys', async () => {
  const signal = await fleet.start().withLock(['a', 'b'], (lock) => {
    lock.signal.addEventListener('abort', () => undefined);
    return new WeakRef(lock.signal);
  });
  await fleet.clock.advance(1);
  collectGarbage();
  expect(signal.deref()).toBeUndefined();
});
