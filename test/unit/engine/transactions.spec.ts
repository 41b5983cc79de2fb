import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Transaction } from '../../../lib/core/engine/transactions/transaction.js';
import {
  keepLocks,
  LockContendedError,
  LockLostError,
  LockReentrancyError,
  type Lock,
  type LockOptions,
  type LockService,
} from '../../../lib/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { VirtualFleet, type Outcome } from '../../support/fakes/virtual-fleet.js';

let fleet: VirtualFleet;
let locks: LockService;

beforeEach(() => {
  fleet = new VirtualFleet();
  locks = fleet.start();
});

const isHeld = async (key = 'a') => (await fleet.store.inspect(key)) !== undefined;
const work = (ms: number, options: LockOptions = {}, keys: string | string[] = 'a') =>
  locks.withLock(keys, options, async (lock) => {
    const from = fleet.clock.now();
    if (ms > 0) await fleet.sleep(ms);
    return { from, held: lock.held, token: lock.fencingToken };
  });

/** Starts a transaction that commits `ms` after its steps. */
const transaction = <T>(ms: number, steps: () => Promise<T>) =>
  fleet.track(
    keepLocks(async () => {
      const result = await steps();
      await fleet.sleep(ms);
      return result;
    }),
  );

/** Returns the time at which another process gets the key, if it waits from now on. */
async function nextHolder(key = 'a'): Promise<number | undefined> {
  await fleet.clock.advance(0);
  const call = fleet.track(fleet.start().withLock(key, { wait: Infinity }, () => fleet.clock.now()));
  await fleet.clock.advance(100_000);
  return call.value;
}

describe('a lock in a transaction', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['withLock()', () => work(10)],
    ['a callback that throws', () => locks.withLock('a', () => Promise.reject(new Error('no'))).catch(() => undefined)],
    ['a callback that releases it', () => locks.withLock('a', (lock) => lock.release())],
    ['acquire()', async () => (await locks.acquire('a')).release()],
    ['tryAcquire()', async () => (await locks.tryAcquire('a'))?.release()],
    ['several keys', () => work(10, {}, ['b', 'a'])],
    ['a shorter minHold', () => work(10, { minHold: '50ms' })],
    [
      'a reentrant call under one that ignores the transaction',
      () => locks.withLock('a', { ignoreTransaction: true }, () => work(10, { reentrant: true })),
    ],
  ])('lasts until the commit with %s', async (_, call) => {
    const committed = transaction(90_000, call);
    expect(await nextHolder()).toBe(committed.settledAt);
    expect(committed.settledAt).toBeGreaterThanOrEqual(90_000);
  });

  it('is not handed off to a waiter of its process', async () => {
    transaction(20, () => work(1));
    await fleet.clock.advance(0);
    const waiter = fleet.track(work(0));
    await fleet.clock.advance(100);
    expect(waiter.value?.from).toBe(21);
  });

  it('is free when a rollback returns, and the error is unchanged', async () => {
    const error = new Error('rollback');
    await expect(keepLocks(() => work(0).then(() => Promise.reject(error)))).rejects.toBe(error);
    expect(await isHeld()).toBe(false);
  });

  it.each<[string, LockOptions]>([
    ['ignoreTransaction', { ignoreTransaction: true }],
    ['a reader', { mode: 'shared' }],
    ['a permit', { permits: 2 }],
  ])('ends with its callback for %s', async (_, options) => {
    transaction(1_000, () => work(10, options));
    expect(await nextHolder()).toBe(10);
  });

  it("ends with its callback if the module has ignoreTransaction, unless the call's option differs", async () => {
    const ignoring = fakeLockService({ store: fleet.store, clock: fleet.clock, ignoreTransaction: true });
    await keepLocks(async () => {
      await ignoring.withLock('a', () => undefined);
      await ignoring.withLock('b', { ignoreTransaction: false }, () => undefined);
      expect([await isHeld('a'), await isHeld('b')]).toEqual([false, true]);
    });
  });

  it('is not kept for a leader, or for a call that got only some of its keys', async () => {
    await fleet.occupy('c', 1_000);
    await keepLocks(async () => {
      await locks.campaign('a', () => undefined);
      await expect(work(0, { wait: 0 }, ['b', 'c'])).rejects.toThrow(LockContendedError);
      await fleet.clock.advance(0);
      expect([await isHeld('a'), await isHeld('b')]).toEqual([false, false]);
    });
  });

  it('observes a minHold that outlasts the commit', async () => {
    transaction(10, () => work(0, { minHold: '500ms' }));
    expect(await nextHolder()).toBe(500);
  });

  it('ends at maxHold if the transaction hangs, and is reported as lost', async () => {
    const lost = jest.fn();
    locks.on('lost', lost);
    const committed = transaction(1_000, () => work(10, { maxHold: '200ms' }));
    expect(await nextHolder()).toBe(200);
    expect(lost).toHaveBeenCalledTimes(1);
    expect(committed.error).toBeUndefined();
  });

  it.each([false, true])(
    "fails the transaction if it is lost with onLost: 'throw' (locked again: %s)",
    async (again) => {
      const outcome = transaction(0, async () => {
        await work(0, { onLost: 'throw' });
        await locks.forceRelease('a');
        if (again) await work(0);
      });
      await fleet.clock.advance(10);
      expect(outcome.error).toBeInstanceOf(LockLostError);
      expect(await isHeld()).toBe(false);
    },
  );

  it('can be detached, unless the transaction keeps it for an earlier call', async () => {
    const handle = await keepLocks(async () => {
      await work(0, {}, 'b');
      await expect(locks.withLock('b', (lock) => lock.detach())).rejects.toThrow('until its transaction ends');
      return locks.withLock('a', (lock) => lock.detach());
    });
    expect((await locks.resume(handle)).held).toBe(true);
    expect(await isHeld('b')).toBe(false);
  });

  it('delays the shutdown until the commit', async () => {
    const committed = transaction(100, () => work(0));
    await fleet.clock.advance(0);
    const wait = locks.runtime.engine.shutdown.begin(60_000).finishCalls('intact');
    expect(wait.pending().map(({ description }) => description)).toEqual(['the holder of "a"']);
    await fleet.clock.advance(100);
    await wait.finished;
    expect(committed.settledAt).toBe(100);
    await locks.runtime.engine.close(0);
  });
});

describe('a lost lock', () => {
  const inCallback = (callback: () => unknown) => Transaction.run((followed) => followed.runCallback(callback));
  const lose = () => locks.forceRelease('a');
  const outcomeOf = async (call: () => unknown) => {
    const outcome = fleet.track(Promise.resolve(call()));
    await fleet.clock.advance(1_000);
    return outcome.error ?? 'committed';
  };
  const ROLLED_BACK = expect.objectContaining({ code: 'LOCK_LOST', rolledBack: true });

  describe.each<[string, (options: LockOptions, step: () => Promise<unknown>) => unknown]>([
    ['keeps it', (options, step) => inCallback(() => work(0, options).then(step))],
    ['runs under it', (options, step) => locks.withLock('a', options, () => inCallback(step))],
  ])('of a transaction that %s', (_, transact) => {
    it.each<[LockOptions, unknown]>([
      [{}, ROLLED_BACK],
      [{ maxHold: '1h' }, ROLLED_BACK],
      [{ onLost: 'throw' }, ROLLED_BACK],
      [{ onLost: 'report' }, 'committed'],
    ])('with %j', async (options, expected) => {
      expect(await outcomeOf(() => transact(options, lose))).toEqual(expected);
      expect(await isHeld()).toBe(false);
    });

    it.each<[LockOptions, unknown]>([
      [{ maxHold: '100ms' }, 'committed'],
      [{ maxHold: '100ms', onLost: 'throw' }, ROLLED_BACK],
      [{ ttl: '100ms', renew: false }, ROLLED_BACK],
    ])('after the limit of %j', async (options, expected) => {
      expect(await outcomeOf(() => transact(options, () => fleet.sleep(200)))).toEqual(expected);
    });
  });

  it('fails a synchronous transaction', async () => {
    const call = () => locks.withLock('a', () => lose().then(() => inCallback(() => 'result')));
    expect(await outcomeOf(call)).toEqual(ROLLED_BACK);
  });

  it('does not fail a transaction under a new lock on its key', async () => {
    const again = () => locks.withLock('a', () => inCallback(async () => undefined));
    expect(await outcomeOf(() => locks.withLock('a', () => lose().then(again)))).toBe('committed');
  });

  it('does not fail keepLocks(), which has committed by then', async () => {
    expect(await outcomeOf(() => keepLocks(() => work(0).then(lose)))).toBe('committed');
  });
});

describe('a further call for a key that its transaction keeps', () => {
  it('runs at once, ahead of other waiters, with the same token and no request', async () => {
    const acquire = jest.spyOn(fleet.store, 'acquire');
    const calls = transaction(100, async () => [await work(10), await work(10, { wait: 0 })]);
    await fleet.clock.advance(0);
    const other = fleet.track(work(0));
    await fleet.clock.advance(119);
    expect(acquire).toHaveBeenCalledTimes(1);
    await fleet.clock.advance(1);
    expect(calls.value).toEqual([0, 10].map((from) => ({ from, held: true, token: calls.value![0]!.token })));
    expect(other.value?.from).toBe(120);
    expect(other.value!.token).toBeGreaterThan(calls.value![0]!.token);
  });

  it('takes turns with concurrent ones, also if they began while another process had the key', async () => {
    await fleet.occupy('a', 50);
    const calls = transaction(100, () => Promise.all([work(10), work(10), work(10, {}, ['a', 'b'])]));
    await fleet.clock.advance(180);
    expect(calls.value?.map(({ from }) => from)).toEqual([50, 60, 70]);
    expect(await isHeld()).toBe(false);
  });

  it('has its own wait, signal and onContended', async () => {
    const signal = AbortSignal.abort(new Error('cancelled'));
    const calls = transaction(0, async () => {
      const first = await Promise.allSettled([
        work(100),
        work(0, { wait: 20 }),
        work(0, { wait: 0, onContended: 'skip' }),
      ]);
      return [...first.slice(1), ...(await Promise.allSettled([work(0, { signal })]))];
    });
    await fleet.clock.advance(100);
    expect(calls.value).toEqual([
      { status: 'rejected', reason: expect.objectContaining({ waited: 20 }) },
      { status: 'fulfilled', value: undefined },
      { status: 'rejected', reason: signal.reason },
    ]);
  });

  it.each<LockOptions>([{ maxHold: '100ms' }, { ttl: '100ms', renew: false }])(
    'does not inherit %j',
    async (options) => {
      const lost = jest.fn();
      locks.on('lost', lost);
      const second = transaction(1_000, () => work(10, options).then(() => work(60_000)));
      expect(await nextHolder()).toBe(61_010);
      expect(second.value?.held).toBe(true);
      expect(lost).not.toHaveBeenCalled();
    },
  );

  it.each<LockOptions>([{ maxHold: '100ms' }, { ttl: '100ms', renew: false }])(
    'ends at its own %j, which leaves the key to the transaction',
    async (options) => {
      const second = transaction(60_000, () => work(10).then(() => work(200, options)));
      expect(await nextHolder()).toBe(60_210);
      expect(second.value?.held).toBe(false);
    },
  );

  it('leaves the limit of an earlier call in force, although it renews the lease', async () => {
    transaction(60_000, () => work(10, { ttl: '500ms', renew: false }).then(() => work(10, { maxHold: '100ms' })));
    expect(await nextHolder()).toBe(500);
  });

  it('waits for the minHold of an earlier one, and a refusal does not free the key', async () => {
    const calls = transaction(1_000, async () => {
      await work(0, { minHold: '100ms' });
      return [await locks.tryAcquire('a'), (await work(0)).from];
    });
    expect(await nextHolder()).toBe(1_100);
    expect(calls.value).toEqual([null, 100]);
  });

  it('overlaps with other readers, but not with a writer, and does not free the key', async () => {
    const read = () => work(10, { mode: 'shared' });
    const calls = transaction(1_000, () => work(10).then(() => Promise.all([read(), read(), work(10)])));
    expect(await nextHolder()).toBe(1_030);
    expect(calls.value?.map(({ from }) => from)).toEqual([10, 10, 20]);
  });

  it.each<[string, () => Promise<unknown>]>([
    ['with ignoreTransaction', () => work(10, { ignoreTransaction: true })],
    ['in another transaction', () => keepLocks(() => work(10))],
  ])('waits for the commit %s, and is told so if its caller awaits it', async (_, call) => {
    const awaited = transaction(0, () => work(10).then(call));
    await fleet.clock.advance(5_010);
    expect(awaited.error).toBeInstanceOf(LockReentrancyError);
    expect(String(awaited.error)).toContain('The transaction of its caller keeps the key until the commit');
    const background = transaction(1_000, () => work(10).then(() => fleet.track(call())));
    await fleet.clock.advance(2_000);
    expect(background.value?.value).toMatchObject({ from: background.settledAt });
  });

  it('does not shorten the lease of an earlier call', async () => {
    transaction(60_000, () => work(0).then(() => work(0, { ttl: '100ms' })));
    await fleet.clock.advance(40_000);
    fleet.block(5_000);
    expect(await isHeld()).toBe(true);
  });

  it('observes the longest minHold of concurrent readers', async () => {
    const read = (minHold: number) => work(10, { mode: 'shared', minHold: `${minHold}ms` });
    transaction(0, () => work(0).then(() => Promise.all([read(500), read(0)])));
    expect(await nextHolder()).toBe(500);
  });

  it("leaves no request in the store's queue", async () => {
    transaction(100, () => Promise.all([work(10), fleet.sleep(1).then(() => work(10, { mode: 'shared' }))]));
    await fleet.clock.advance(5);
    expect((await locks.inspect('a'))?.waiters).toBe(1);
    await fleet.clock.advance(10);
    expect((await locks.inspect('a'))?.waiters).toBe(0);
  });

  it('does not hand the exclusive lease off as a permit', async () => {
    const permit = () => fleet.track(work(10, { permits: 2 }));
    transaction(1, () => work(0).then(permit));
    await fleet.clock.advance(2);
    const others = [permit(), permit()];
    await fleet.clock.advance(30);
    expect(others.map(({ value }) => value?.from)).toEqual([10, 10]);
  });

  it('still needs reentrant if it is nested', async () => {
    const calls = transaction(0, async () => {
      await work(0);
      return locks.withLock('a', () => Promise.allSettled([work(0, { reentrant: true }), work(0, { wait: 20 })]));
    });
    await fleet.clock.advance(20);
    expect(calls.value).toMatchObject([{ status: 'fulfilled' }, { reason: expect.any(LockReentrancyError) }]);
  });

  it('has a smaller token than the next holder, also after a call with several keys', async () => {
    const calls = transaction(0, async () => [await work(1), await work(1, {}, ['a', 'b']), await work(1)]);
    await fleet.clock.advance(0);
    const next = fleet.track(work(0));
    await fleet.clock.advance(10);
    const [first, second, third] = calls.value!.map(({ token }) => token);
    expect([first! < second!, second === third, third! < next.value!.token]).toEqual([true, true, true]);
  });

  it('emits one released event for each acquired event', async () => {
    const events: string[] = [];
    for (const name of ['acquired', 'released'] as const) locks.on(name, () => void events.push(name));
    await keepLocks(() => work(0).then(() => work(0)));
    expect(events).toEqual(['acquired', 'acquired', 'released', 'released']);
  });
});

describe('an inner transaction', () => {
  it('leaves its keys to the outer one, which can use them', async () => {
    const calls = transaction(1_000, () => keepLocks(() => work(10)).then(() => work(10)));
    await fleet.clock.advance(10);
    expect(await nextHolder()).toBe(1_020);
    expect(calls.value?.from).toBe(10);
  });

  it('waits for the commit of another inner one', async () => {
    const inner = () => keepLocks(() => work(10).then((call) => fleet.sleep(100).then(() => call.from)));
    const calls = transaction(0, () => Promise.all([inner(), inner()]));
    await fleet.clock.advance(220);
    expect(calls.value).toEqual([0, 110]);
  });

  it('keeps its key until its commit, although its background call starts after its callback', async () => {
    await fleet.occupy('b', 10);
    const inner = () =>
      Transaction.run(async (followed) => {
        await followed.runCallback(async () => {
          await work(0);
          fleet.track(work(0, {}, ['a', 'b']));
          await fleet.sleep(5);
        });
        await fleet.sleep(95);
      });
    const calls = transaction(0, () => Promise.all([inner(), fleet.sleep(20).then(() => work(0))]));
    await fleet.clock.advance(100);
    expect(calls.value?.[1].from).toBe(100);
  });

  it('keeps its keys if it outlives the outer one', async () => {
    transaction(20, async () => {
      await work(0);
      transaction(500, () => work(10, {}, 'b'));
    });
    expect(await nextHolder('b')).toBe(510);
  });
});

describe('a background call that outlives its transaction', () => {
  it.each([false, true])('holds its key until it ends (after another call: %s)', async (isSecond) => {
    const committed = transaction(10, async () => {
      if (isSecond) await work(0);
      return fleet.track(work(500));
    });
    expect(await nextHolder()).toBe(500);
    expect(committed).toMatchObject({ settledAt: 10, value: { value: { held: true } } });
  });

  it('is served by the queue if it still waits', async () => {
    const committed = transaction(10, async () => [fleet.track(work(100)), fleet.track(work(100))]);
    await fleet.clock.advance(200);
    expect(committed.value?.map(({ value }) => value?.from)).toEqual([0, 100]);
    expect(await isHeld()).toBe(false);
  });

  it("waits for the commit if it starts after the callback, unlike a call in the library's hooks", async () => {
    let background: Outcome<{ from: number }> | undefined;
    const hook = Transaction.run(async (followed) => {
      await followed.runCallback(async () => {
        await work(0);
        background = fleet.track(fleet.sleep(10).then(() => work(0)));
      });
      await fleet.sleep(100);
      return work(10);
    });
    await fleet.clock.advance(110);
    expect([await hook, background?.value]).toMatchObject([{ from: 100 }, { from: 110 }]);
  });

  it('is an ordinary call if it starts later', async () => {
    let lock: Lock | undefined;
    transaction(10, async () => void fleet.sleep(20).then(async () => (lock = await locks.acquire('a'))));
    await fleet.clock.advance(20);
    await lock?.release();
    expect([lock?.key, await isHeld()]).toEqual(['a', false]);
  });
});

describe('the contended event', () => {
  it.each([
    { holder: 'a transaction of its process', inTransaction: false, expected: 'holder' },
    { holder: 'its process', inTransaction: true, expected: undefined },
    { holder: 'another process', inTransaction: true, expected: 'caller' },
    { holder: 'another process', inTransaction: false, expected: undefined },
  ])('behind $holder, in a transaction: $inTransaction, has $expected', async ({ holder, inTransaction, expected }) => {
    const events: unknown[] = [];
    locks.on('contended', ({ transaction }) => void events.push(transaction));
    if (holder === 'another process') await fleet.occupy('a', 100);
    else if (holder === 'its process') fleet.track(work(100));
    else transaction(100, () => work(0));
    await fleet.clock.advance(0);
    const call = () => work(0, { wait: 50 });
    fleet.track(inTransaction ? keepLocks(call) : call());
    await fleet.clock.advance(100);
    expect(events).toEqual([expected]);
  });
});

it('keepLocks() refuses a promise, whose transaction has begun without it', async () => {
  await expect(keepLocks(Promise.resolve() as never)).rejects.toThrow('keepLocks(): the argument is');
});
