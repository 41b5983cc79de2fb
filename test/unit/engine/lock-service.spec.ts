import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { getEventListeners } from 'node:events';
// A fake timer would not carry the async context of its caller.
import { setImmediate as realSetImmediate } from 'node:timers';
import { inspect } from 'node:util';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { LockService, type Lock, type LockError } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { AsyncContext } from '../../../lib/utils/async-context.js';
import { elapse, until } from '../../support/time.js';
import { afterBlocking, useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

let store: LockStore;
let engine: LockEngine;
let locks: LockService;

beforeEach(() => {
  store = memoryStore();
  ({ engine, locks } = start('here'));
});

afterEach(() => engine.close(0));

function start(label: string) {
  const engine = new LockEngine({ stores: new Map([['default', store]]), label, handOff: { max: 16, time: 50 } });
  return { engine, locks: new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default' })) };
}

const free = async (key = 'k') => (await locks.inspect(key)) === undefined;

describe('maxHold', () => {
  it('ends a hold that lasts too long, renewed or not, and frees the key immediately', async () => {
    const lock = await locks.acquire('k', { ttl: 10_000, maxHold: '60ms' });
    const other = await locks.acquire('k', { wait: 1000 });
    expect([lock.held, other.held]).toEqual([false, true]);
    expect(() => lock.throwIfLost()).toThrow(/longer than maxHold \(60 ms\)/);
    expect(await lock.release()).toBe(false);
    expect(other.held).toBe(true);
    await other.release();
  });
});

describe('the public API', () => {
  const methods = (value: object): string[] => Object.getOwnPropertyNames(Object.getPrototypeOf(value)).sort();
  const FACE = [
    'constructor',
    'detach',
    'extend',
    'fencingToken',
    'held',
    'release',
    'remaining',
    'signal',
    'throwIfLost',
    'toJSON',
  ];

  it('a lock exposes its public members and no engine internals', async () => {
    const shapes: unknown[] = [];
    const add = (lock: Lock) => void shapes.push([Object.keys(lock), methods(lock)]);
    const lock = await locks.acquire('k');
    add(lock);
    await lock.release();
    await locks.withLock('k', async (lock) => add(lock));
    await locks.withLock(['k', 'l'], async (lock) => add(lock));
    await locks.withLock('k', { enabled: false }, async (lock) => add(lock));
    expect(shapes).toEqual(Array(4).fill([['key', 'keys', 'store', 'guarantees'], FACE]));
  });

  it('the service has no enumerable internals', () => {
    expect(Object.keys(locks)).toEqual([]);
  });
});

describe('a logged lock', () => {
  it("shows its summary and nothing of the store's client", async () => {
    const lock = await locks.acquire('k');
    const shown = { keys: ['k'], store: 'default', held: true, fencingToken: String(lock.fencingToken) };
    expect(JSON.parse(JSON.stringify({ lock }))).toEqual({ lock: shown });
    expect(inspect(lock, { depth: 30, showHidden: true })).toBe(inspect(shown, { depth: 30, showHidden: true }));
    await lock.release();
    expect(JSON.parse(JSON.stringify(lock)).held).toBe(false);
  });

  it('shows a multi-key lock as one lock, and a lock with locking disabled', async () => {
    const shown = await locks.withLock(['b', 'a'], (lock) => JSON.stringify(lock));
    expect(JSON.parse(shown)).toMatchObject({ keys: ['a', 'b'], held: true, fencingToken: expect.any(String) });
    const off = await locks.withLock('k', { enabled: false }, (lock) => JSON.stringify(lock));
    expect(JSON.parse(off)).toEqual({ keys: ['k'], store: 'default', held: true });
  });
});

describe('minHold', () => {
  it('keeps the key after the callback ends, without delaying the caller', async () => {
    const before = Date.now();
    await locks.withLock('k', { minHold: '150ms' }, async () => undefined);
    expect(Date.now() - before).toBe(0);
    expect(await locks.tryAcquire('k')).toBeNull();
    const next = await locks.acquire('k', { wait: 2000 });
    expect(Date.now() - before).toBeGreaterThanOrEqual(150);
    await next.release();
  });

  it('leaves a lease that expires by itself if the process exits', async () => {
    await locks.withLock('k', { minHold: '100ms', ttl: 60_000 }, async () => undefined);
    expect((await locks.inspect('k'))?.remaining).toBeLessThan(2000);
  });

  it('has no effect when the callback took longer', async () => {
    await locks.withLock('k', { minHold: '10ms' }, () => elapse(20));
    expect(await free()).toBe(true);
  });
});

describe('maxWaiters', () => {
  it('immediately refuses a caller beyond the limit', async () => {
    const lock = await locks.acquire('k', { maxWaiters: 1 });
    const first = locks.acquire('k', { maxWaiters: 1 });
    await expect(locks.acquire('k', { maxWaiters: 1 })).rejects.toMatchObject({
      code: 'LOCK_CONTENDED',
      detail: expect.stringContaining('1 callers'),
    });
    await lock.release();
    await (await first).release();
    await (await locks.acquire('k', { maxWaiters: 0 })).release();
  });
});

describe('a lost lock', () => {
  const lose = async (body: (lock: Lock) => Promise<unknown>, onLost: 'report' | 'throw') =>
    locks.withLock('k', { onLost }, async (lock) => {
      await locks.forceRelease('k');
      return body(lock);
    });

  it("does not alter the callback's result or error", async () => {
    const lost: unknown[] = [];
    locks.on('lost', ({ key }) => lost.push(key));
    await expect(lose(async () => 1, 'report')).resolves.toBe(1);
    await expect(lose(() => Promise.reject(new Error('own')), 'report')).rejects.toThrow('own');
    await expect(lose(() => Promise.reject(new Error('own')), 'throw')).rejects.toThrow('own');
    expect(lost).toEqual(['k', 'k', 'k']);
  });

  it("is an error with onLost: 'throw', which carries the result", async () => {
    await expect(lose(async () => ({ paid: true }), 'throw')).rejects.toMatchObject({
      code: 'LOCK_LOST',
      key: 'k',
      result: { paid: true },
    });
  });

  it("is an error with onLost: 'throw' even if only the release reveals the loss", async () => {
    const call = locks.withLock('k', { onLost: 'throw' }, () => store.forceRelease('k'));
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST', result: true });
  });

  it('aborts the signal, even one that is first read afterwards', async () => {
    const lock = await locks.acquire('k', { ttl: '50ms', renew: false });
    const { signal } = lock;
    await elapse(80);
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('lease has expired') });
    expect(lock.signal).toBe(signal);
    const late = await locks.acquire('late', { ttl: '30ms', renew: false });
    await elapse(50);
    expect(late.signal.aborted).toBe(true);
    expect([late.held, late.remaining()]).toEqual([false, 0]);
  });

  it('is detected synchronously by code that blocked the event loop', async () => {
    const lock = await locks.acquire('k', { ttl: '30ms' });
    afterBlocking(60, () => expect(() => lock.throwIfLost()).toThrow(expect.objectContaining({ code: 'LOCK_LOST' })));
  });

  it.each<[string, (lock: Lock) => unknown, unknown]>([
    ['held', (lock) => lock.held, false],
    ['remaining()', (lock) => lock.remaining(), 0],
  ])('shows in %s before any timer has fired', async (_, read, expected) => {
    const lock = await locks.acquire('k', { ttl: '30ms' });
    afterBlocking(60, () => expect([read(lock), lock.signal.aborted]).toEqual([expected, true]));
  });
});

describe('extend', () => {
  it('lengthens a lease, and never shortens it', async () => {
    const lock = await locks.acquire('k', { ttl: '100ms', renew: false });
    expect(await lock.extend('10s')).toBeGreaterThan(9000);
    expect(await lock.extend('100ms')).toBeGreaterThan(9000);
    await elapse(120);
    expect(lock.held).toBe(true);
    await lock.release();
    await expect(lock.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('keeps retrying an unconfirmed release for the extended lease time', async () => {
    const lock = await locks.acquire('k', { ttl: '50ms' });
    await lock.extend('1m');
    const abandon = store.abandon.bind(store);
    const outage = Date.now() + 300;
    store.abandon = (key, owner) => (Date.now() < outage ? Promise.reject(new Error('no reply')) : abandon(key, owner));
    const acquired = engine.queues.all()[0]?.holds[0]?.lease.storeHold;
    Object.assign(acquired!, { release: () => Promise.reject(new Error('no reply')) });
    expect(await lock.release()).toBe(false);
    await (await locks.acquire('k', { wait: 5_000 })).release();
  });
});

describe('nesting', () => {
  it('keeps a key until the last callback under it has ended', async () => {
    let inner!: Promise<unknown>;
    await locks.withLock('k', async () => {
      inner = locks.withLock('k', { reentrant: true }, () => elapse(50));
    });
    expect(await free()).toBe(false);
    await inner;
    expect(await free()).toBe(true);
  });

  it('waits like any other caller once the outer lock is released', async () => {
    let later!: () => Promise<Lock>;
    await locks.withLock('k', async () => {
      const gate = elapse(20);
      const detached = gate.then(() => locks.acquire('k', { wait: 0 }));
      later = () => detached;
    });
    const lock = await later();
    expect(lock.held).toBe(true);
    await lock.release();
  });

  it.each([true, false])('retains no earlier locks when work reschedules itself (enabled: %s)', async (enabled) => {
    let rounds = 0;
    let remembered = 0;
    // What the chain puts into the async context stays in memory for as long as the work that inherits it.
    const run = jest.spyOn(AsyncContext.prototype, 'run');
    const lengthOf = (link: unknown): number => (link ? 1 + lengthOf((link as { outer: unknown }).outer) : 0);
    const chainLength = () => lengthOf(run.mock.lastCall?.[0]);
    expect(await locks.withLock('a', () => locks.withLock('b', chainLength))).toBe(2);
    const again = async (): Promise<void> =>
      locks.withLock('again', { enabled }, async () => {
        rounds += 1;
        remembered = chainLength();
        if (rounds < 20) realSetImmediate(() => void again());
      });
    await again();
    await until(() => rounds === 20);
    expect(remembered).toBeLessThan(4);
    const depth = await new Promise<number>((resolve) => {
      void locks.withLock('x', async () => {
        realSetImmediate(() => void locks.withLock('y', async () => resolve(chainLength())));
      });
    });
    run.mockRestore();
    expect(depth).toBe(1);
  });

  it('returns the innermost lock, and each lock by its key', async () => {
    expect(locks.current()).toBeUndefined();
    await locks.withLock(['b', 'a'], async (outer) => {
      await locks.withLock('c', async (inner) => {
        expect(locks.current()).toBe(inner);
        expect(locks.current('a')).toBe(outer);
      });
      expect(locks.current()).toBe(outer);
      expect(outer.keys).toEqual(['a', 'b']);
      expect(outer.fencingToken).toBeGreaterThan(0n);
    });
    expect(locks.current()).toBeUndefined();
  });
});

describe('the arguments of a call', () => {
  it('keep their keys when the caller changes its array', async () => {
    const keys = ['a'];
    const call = locks.withLock(keys, (lock) => lock.keys);
    keys[0] = 'b';
    expect(await call).toEqual(['a']);
  });

  it('are read again when the caller reuses its options', async () => {
    const options = { enabled: false };
    expect(await locks.withLock('k', options, () => free())).toBe(true);
    options.enabled = true;
    expect(await locks.withLock('k', options, () => free())).toBe(false);
  });
});

it('gives each acquisition an owner token of 128 bits that do not come from Math.random()', async () => {
  const acquire = jest.spyOn(store, 'acquire');
  const random = jest.spyOn(Math, 'random').mockReturnValue(0.5);
  for (let call = 0; call < 1_000; call += 1) await locks.withLock('k', () => undefined);
  random.mockRestore();
  const owners = acquire.mock.calls.map(([{ owner }]) => owner);
  expect(new Set(owners.filter((owner) => /^[0-9a-f]{32}$/.test(owner))).size).toBe(1_000);
  for (let digit = 0; digit < 32; digit += 1) expect(new Set(owners.map((owner) => owner[digit])).size).toBe(16);
});

describe("the caller's signal", () => {
  it('ends the wait with its own reason and leaves no listener', async () => {
    const lock = await locks.acquire('k');
    const controller = new AbortController();
    const waiting = locks.acquire('k', { signal: controller.signal });
    controller.abort(new Error('enough'));
    await expect(waiting).rejects.toThrow('enough');
    await expect(locks.acquire('k', { signal: AbortSignal.abort(new Error('before')) })).rejects.toThrow('before');
    const other = new AbortController();
    await lock.release();
    await (await locks.acquire('k', { signal: other.signal })).release();
    expect([controller, other].flatMap(({ signal }) => getEventListeners(signal, 'abort'))).toEqual([]);
  });
});

it('adds one listener to a signal, however many calls wait on it', async () => {
  const lock = await locks.acquire('k');
  const controller = new AbortController();
  const { signal } = controller;
  const waiting = Array.from({ length: 20 }, () => locks.acquire('k', { signal }));
  expect(getEventListeners(signal, 'abort')).toHaveLength(1);
  controller.abort(new Error('enough'));
  expect(await Promise.allSettled(waiting)).toEqual(waiting.map(() => ({ status: 'rejected', reason: signal.reason })));
  expect(getEventListeners(signal, 'abort')).toEqual([]);
  await lock.release();
});

describe('tryAcquire', () => {
  it('makes one attempt, even when wait is explicitly undefined', async () => {
    const lock = await locks.acquire('k');
    const before = Date.now();
    expect(await locks.tryAcquire('k', { wait: undefined })).toBeNull();
    expect(Date.now() - before).toBe(0);
    await lock.release();
  });
});

describe('forceRelease', () => {
  it('notifies a local holder immediately, and grants the key to the next waiter', async () => {
    const lock = await locks.acquire('k', { ttl: 60_000 });
    const next = locks.acquire('k');
    expect(await locks.forceRelease('k')).toBe(true);
    expect(lock.held).toBe(false);
    await (await next).release();
  });

  it('ends a remaining minHold', async () => {
    await locks.withLock('k', { minHold: 60_000 }, async () => undefined);
    const next = locks.acquire('k', { wait: 2000 });
    expect(await locks.forceRelease('k')).toBe(true);
    await (await next).release();
  });
});

it('names the operation that a failing store has prevented', async () => {
  for (const method of ['inspect', 'list', 'forceRelease'])
    Object.assign(store, { [method]: () => Promise.reject(new Error('down')) });
  const failure = (start: string) => ({ code: 'LOCK_UNAVAILABLE', detail: expect.stringContaining(start) });
  await expect(locks.inspect('k')).rejects.toMatchObject(failure('Could not inspect "k"'));
  await expect(locks.list({ prefix: 'k:' })).rejects.toMatchObject(failure('Could not list "k:*"'));
  await expect(locks.forceRelease('k')).rejects.toMatchObject(failure('Could not force-release "k"'));
});

describe('several keys', () => {
  it('time out within wait, even when the store has stopped responding', async () => {
    const other = start('other');
    const held = await other.locks.acquire('b');
    const acquire = store.acquire.bind(store);
    store.acquire = async (request) => {
      const result = await acquire(request);
      if (result.acquired) result.hold.release = () => elapse(2000).then(() => true);
      return result;
    };
    const before = Date.now();
    await expect(locks.withLock(['a', 'b'], { wait: 100 }, async () => undefined)).rejects.toMatchObject({
      code: 'LOCK_CONTENDED',
    });
    expect(Date.now() - before).toBeLessThan(1000);
    await held.release();
    await other.engine.close(0);
  });

  it('report no outage when the first key becomes free at the last moment', async () => {
    const acquire = store.acquire.bind(store);
    store.acquire = (request) => elapse(20).then(() => acquire(request));
    const other = start('other');
    const ends = [5, 10, 15].map(async (before) => {
      const [first, wait] = [`first:${before}`, 400];
      const held = await other.locks.acquire(first);
      const timer = elapse(wait - before).then(() => held.release());
      const end = await locks
        .withLock([first, `second:${before}`], { wait }, () => 'ran')
        .catch((error: unknown) => (error as LockError).code);
      await timer;
      return end;
    });
    for (const end of await Promise.all(ends)) expect(end).toMatch(/^(ran|LOCK_CONTENDED)$/);
    await other.engine.close(0);
  });
});

describe('a lease that expires before the reply arrives', () => {
  it('is retried after a pause, so that the event loop is not blocked', async () => {
    const acquire = store.acquire.bind(store);
    let tries = 0;
    store.acquire = async (request) => {
      tries += 1;
      const result = await acquire(request);
      return result.acquired ? { ...result, hold: Object.assign(result.hold, { validUntil: 0 }) } : result;
    };
    await expect(locks.acquire('k', { wait: 200 })).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: expect.stringContaining('longer than the ttl'),
    });
    expect(tries).toBeLessThan(20);
  });
});

describe('hand-off within the process', () => {
  it('gives every hold a larger token, and eventually yields to other processes', async () => {
    const other = start('other');
    const order: string[] = [];
    const tokens: bigint[] = [];
    const run = (who: string, service: LockService) =>
      service.withLock('k', async (lock) => {
        order.push(who);
        tokens.push(lock.fencingToken);
        await elapse(1);
      });
    const first = locks.acquire('k');
    const here = Array.from({ length: 30 }, () => run('here', locks));
    const there = run('there', other.locks);
    await (await first).release();
    await Promise.all([...here, there]);
    expect(tokens).toEqual([...tokens].sort((a, b) => (a < b ? -1 : 1)));
    expect(new Set(tokens).size).toBe(31);
    expect(order.indexOf('there')).toBeLessThanOrEqual(17);
    await other.engine.close(0);
  });

  it('yields to other processes once its time has passed since the grant, however short each hold is', async () => {
    const other = start('other');
    const here = Array.from({ length: 10 }, () => locks.withLock('k', () => elapse(20)));
    const before = Date.now();
    expect(await other.locks.withLock('k', () => Date.now() - before)).toBe(60);
    await Promise.all(here);
    await other.engine.close(0);
  });

  it('does not pass on a lease that leaves no time for a renewal', async () => {
    store.renew = () => Promise.reject(new Error('no reply'));
    const lock = await locks.acquire('k', { ttl: '60ms' });
    const next = locks.acquire('k', { ttl: '60ms' });
    await elapse(40);
    await lock.release();
    expect((await next).remaining()).toBeGreaterThan(50);
  });

  it('skips callers whose lease would not be renewed', async () => {
    const lock = await locks.acquire('k', { ttl: 10_000 });
    const next = locks.acquire('k', { ttl: 10_000, renew: false });
    await elapse(20);
    await lock.release();
    expect((await next).remaining()).toBeGreaterThan(9_880);
    await (await next).release();
  });
});

describe('shutdown', () => {
  it('lets a running callback acquire further locks, and refuses callers after the close', async () => {
    let closing!: Promise<void>;
    await locks.withLock('k', async () => {
      closing = engine.close(1000);
      await expect(locks.withLock('nested', async () => 'ran')).resolves.toBe('ran');
    });
    await closing;
    await expect(locks.acquire('k')).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN', status: 503 });
  });
});

it('refuses to list the keys of a store that cannot list them', async () => {
  Object.assign(store, { list: undefined });
  await expect(locks.list()).rejects.toThrow('cannot list its keys');
});

it('retains no state after locking many keys', async () => {
  for (let i = 0; i < 600; i += 1) await locks.withLock(`k:${i}`, async () => undefined);
  await Promise.all(Array.from({ length: 150 }, (_, i) => locks.withLock(`k:${i % 50}`, () => elapse(0))));
  expect(engine.queues.all()).toHaveLength(0);
  // Would hang if a request still counted as in flight.
  await engine.close(0);
});
