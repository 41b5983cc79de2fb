import { beforeEach, describe, expect, it } from '@jest/globals';
import {
  createLockService,
  LockErrorCode,
  type AcquireOptions,
  type LockService,
  type LockStore,
} from '../../../lib/index.js';
import { fakeLockService, testLocks } from '../../../lib/testing/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const LOST = { code: LockErrorCode.Lost };

let fleet: VirtualFleet;
let sender: LockService;
let receiver: LockService;

beforeEach(() => {
  fleet = new VirtualFleet();
  sender = fleet.start();
  receiver = fleet.start();
});

describe('a detached lock', () => {
  it('stays taken after its callback, and is renewed and released by the process that resumes it', async () => {
    const [handle, token] = await sender.withLock(
      ['a', 'b'],
      async (lock) => [await lock.detach(), lock.fencingToken] as const,
    );
    expect(handle).toMatch(/^[\w-]+$/);
    expect(await sender.tryAcquire('a')).toBeNull();

    const lock = await receiver.resume(handle);
    await fleet.clock.advance(120_000);
    expect(lock).toMatchObject({ keys: ['a', 'b'], held: true });
    expect(lock.fencingToken).toBeGreaterThan(token);
    expect(await lock.release()).toBe(true);
    expect(await sender.list()).toEqual([]);
  });

  it('is no longer held, renewed or released by its sender', async () => {
    const lock = await sender.acquire('a');
    const handle = await lock.detach('1m');
    expect(lock.held).toBe(false);
    await lock.release();
    await fleet.clock.advance(59_000);
    expect(await sender.inspect('a')).toBeDefined();
    await fleet.clock.advance(1_000);
    await expect(receiver.resume(handle)).rejects.toMatchObject(LOST);
  });

  it('keeps an earlier extension by default', async () => {
    const lock = await sender.acquire('a');
    await lock.extend('1h');
    await lock.detach();
    await fleet.clock.advance(3_500_000);
    expect(await sender.inspect('a')).toBeDefined();
  });

  it('is resumed by only one of two callers', async () => {
    const handle = await sender.withLock(['a', 'b'], (lock) => lock.detach());
    const [first, second] = await Promise.allSettled([receiver.resume(handle), sender.resume(handle)]);
    expect([first.status, second.status].sort()).toEqual(['fulfilled', 'rejected']);
    expect(await sender.list()).toHaveLength(2);
  });

  it('is not handed off to a local waiter, who gets the key after the release', async () => {
    const lock = await sender.acquire('a');
    const waiter = fleet.track(sender.withLock('a', () => 'ran'));
    const resumed = await sender.resume(await lock.detach());
    await fleet.clock.advance(100);
    expect(waiter).toEqual({});
    await resumed.release();
    await fleet.clock.advance(1);
    expect(waiter.value).toBe('ran');
  });

  it('frees all of its keys if one of them was taken away', async () => {
    const handle = await sender.withLock(['a', 'b', 'c'], (lock) => lock.detach());
    await sender.forceRelease('b');
    await expect(receiver.resume(handle)).rejects.toMatchObject(LOST);
    await fleet.clock.advance(1);
    expect(await sender.list()).toEqual([]);
  });

  it('is released if the reply to its transfer is lost', async () => {
    const transfer: LockStore['transfer'] = (request) =>
      fleet.store.transfer!(request).then(() => Promise.reject(new Error('timeout')));
    const lock = await fleet.start(fleet.wrapStore({ transfer })).acquire('a');
    await expect(lock.detach()).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    await fleet.clock.advance(1);
    expect(await sender.list()).toEqual([]);
  });

  it('is reported as lost if the store no longer had it', async () => {
    const lost: unknown[] = [];
    sender.on('lost', ({ key }) => void lost.push(key));
    const call = sender.withLock('a', { onLost: 'throw' }, async (lock) => {
      await fleet.store.forceRelease('a');
      await expect(lock.detach()).rejects.toMatchObject(LOST);
    });
    await expect(call).rejects.toMatchObject(LOST);
    expect(lost).toEqual(['a']);
  });

  it('is resumed in full if the shutdown begins between two of its keys', async () => {
    const handle = await sender.withLock(['a', 'b'], (lock) => lock.detach('10m'));
    const transfer: LockStore['transfer'] = (request) => fleet.sleep(20).then(() => fleet.store.transfer!(request));
    const locks = await createLockService({
      store: fleet.wrapStore({ transfer }),
      clock: fleet.clock,
      shutdownTimeout: '1m',
      logger: false,
    });
    const resumed = fleet.track(locks.resume(handle));
    await fleet.clock.advance(10);
    const closed = locks.close();
    await fleet.clock.advance(50);
    expect(resumed).toMatchObject({ value: { keys: ['a', 'b'], held: true } });
    await resumed.value?.release();
    await closed;
  });

  it('frees all of its keys if one transfer fails during the shutdown', async () => {
    const transfer: LockStore['transfer'] = (request) =>
      request.key === 'a'
        ? fleet.store.transfer!(request)
        : fleet.sleep(20).then(() => Promise.reject(new Error('down')));
    const locks = await createLockService({ store: fleet.wrapStore({ transfer }), clock: fleet.clock, logger: false });
    const detached = fleet.track(locks.withLock(['a', 'b'], (lock) => lock.detach('10m')));
    await fleet.clock.advance(10);
    const closed = locks.close();
    await fleet.clock.advance(50);
    await closed;
    expect(detached.error).toMatchObject({ code: LockErrorCode.Unavailable });
    expect(await sender.list()).toEqual([]);
  });

  it('works with testLocks()', async () => {
    const locks = testLocks();
    const service = fakeLockService(locks.options);
    const lock = await service.resume(await service.withLock('a', (each) => each.detach()));
    locks.lose('a');
    expect(lock.held).toBe(false);
  });
});

describe('detach() refuses, and keeps the lock', () => {
  it.each<[AcquireOptions, string]>([
    [{ mode: 'shared' }, 'only an exclusive lock'],
    [{ permits: 2 }, 'only an exclusive lock'],
    [{ minHold: 100 }, 'Set minHold: 0'],
  ])('with %j', async (options, message) => {
    const lock = await sender.acquire('a', options);
    await expect(lock.detach()).rejects.toThrow(message);
    expect(lock.held).toBe(true);
  });

  it('in a reentrant call', async () => {
    await sender.withLock('a', async (outer) => {
      await expect(sender.withLock('a', { reentrant: true }, (lock) => lock.detach())).rejects.toThrow(
        'reentrant call',
      );
      expect(outer.held).toBe(true);
    });
  });

  it('for a leader', async () => {
    await expect(sender.campaign('a', (lock) => lock.detach())).rejects.toThrow('lock of a leader');
  });

  it('on a store whose locks end with a session', async () => {
    const locks = fleet.start(fleet.wrapStore({ guarantees: { ...fleet.store.guarantees, expiry: 'session' } }));
    const lock = await locks.acquire('a');
    await expect(lock.detach()).rejects.toThrow("its locks end with the holder's session. Use Redis");
    expect(lock.held).toBe(true);
  });
});

it.each([undefined, {}, '', 'not a handle', Buffer.from('["default",["a"],["*"]]').toString('base64url')])(
  'resume() refuses the handle %j',
  async (handle) => {
    await expect(receiver.resume(handle as string)).rejects.toThrow('must be the string from await lock.detach()');
  },
);

it('resume() refuses a handle that was built from an owner token', async () => {
  const lock = await sender.acquire('a');
  const { owner } = (await fleet.store.inspect('a'))!;
  const forged = Buffer.from(JSON.stringify(['default', ['a'], [owner]])).toString('base64url');
  await expect(receiver.resume(forged)).rejects.toMatchObject(LOST);
  expect(await lock.release()).toBe(true);
});
