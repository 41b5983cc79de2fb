import { beforeEach, describe, expect, it } from '@jest/globals';
import { inspect } from 'node:util';
import {
  createLockService,
  LockErrorCode,
  type AcquireOptions,
  type LockService,
  type LockStore,
} from '../../../lib/index.js';
import { fakeLockService, testLocks } from '../../../lib/testing/index.js';
import { failureOf } from '../../support/failure.js';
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

/** Starts a process whose transfers take `ms` to reach the store. */
function withSlowTransfers(ms: number): LockService {
  return fleet.start(
    fleet.wrapStore({ transfer: (request) => fleet.sleep(ms).then(() => fleet.store.transfer!(request)) }),
  );
}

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

  it('is left to the caller that has its first key, however slow that one is', async () => {
    const handle = await sender.withLock(['a', 'b'], (lock) => lock.detach());
    const slow = fleet.track(withSlowTransfers(20).resume(handle));
    await fleet.clock.advance(20);
    await expect(receiver.resume(handle)).rejects.toMatchObject(LOST);
    await fleet.clock.advance(20);
    expect(slow).toMatchObject({ value: { keys: ['a', 'b'], held: true } });
  });

  it('is not resumed if its first key expires during the transfer of the second', async () => {
    const handle = await sender.withLock(['a', 'b'], (lock) => lock.detach());
    const resumed = fleet.track(withSlowTransfers(200).resume(handle, { ttl: '100ms', renew: false }));
    await fleet.clock.advance(400);
    expect(resumed).toMatchObject({ error: LOST });
  });

  it('ends at the maxHold of resume()', async () => {
    const { signal } = await receiver.resume(await sender.withLock('a', (lock) => lock.detach()), { maxHold: '500ms' });
    await fleet.clock.advance(500);
    expect(signal.reason).toMatchObject(LOST);
  });

  it("is free after its release, whatever the minHold of the receiver's module", async () => {
    const locks = fakeLockService({ store: fleet.store, clock: fleet.clock, minHold: '1m' });
    const lock = await locks.resume(await sender.withLock('a', (each) => each.detach()));
    await lock.release();
    expect(await sender.list()).toEqual([]);
  });

  it('is not resumed if its sender had locking disabled', async () => {
    const handle = await sender.withLock('a', { enabled: false }, (lock) => lock.detach());
    await expect(receiver.resume(handle)).rejects.toMatchObject(LOST);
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

  it.each<[string, () => Promise<unknown>, LockErrorCode]>([
    ['lost', () => Promise.reject(new Error('timeout')), LockErrorCode.Unavailable],
    ['malformed', async () => ({}), LockErrorCode.Unavailable],
    ['a refusal, because the client has sent it twice', async () => undefined, LockErrorCode.Lost],
  ])('is released if the reply to its transfer is %s', async (_, reply, code) => {
    const transfer: LockStore['transfer'] = (request) => fleet.store.transfer!(request).then(reply) as never;
    const lock = await fleet.start(fleet.wrapStore({ transfer })).acquire('a');
    await expect(lock.detach()).rejects.toMatchObject({ code });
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

  it('is released, and not resumed, if the service closes during the transfer', async () => {
    const handle = await sender.withLock('a', (lock) => lock.detach('10m'));
    const locks = withSlowTransfers(20);
    const resumed = fleet.track(locks.resume(handle));
    const closed = locks.runtime.engine.close(0);
    await fleet.clock.advance(20);
    await closed;
    expect(resumed).toMatchObject({ error: { code: LockErrorCode.Shutdown } });
    expect(await sender.list()).toEqual([]);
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
    [{ minHold: '100ms' }, 'Set minHold: 0'],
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

  it('if only a later key is shared with the outer call', async () => {
    await sender.withLock('b', async (outer) => {
      const call = sender.withLock(['a', 'b'], { reentrant: true }, (lock) => lock.detach());
      await expect(call).rejects.toThrow('reentrant call');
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

it('resume() refuses a handle that lacks the secret of a key', async () => {
  const handle = Buffer.from(JSON.stringify(['default', ['a', 'b'], ['0'.repeat(32)]])).toString('base64url');
  await expect(receiver.resume(handle)).rejects.toThrow('must be the string from await lock.detach()');
});

it('resume() does not show a damaged handle, which still contains its secrets', async () => {
  const handle = await sender.withLock('a', (lock) => lock.detach());
  const error = await failureOf(receiver.resume(handle.slice(0, -2)));
  expect(error.message).toContain('a malformed string');
  expect(inspect(error)).not.toContain(handle.slice(0, 12));
});

it('resume() refuses a handle that was built from an owner token, before and after detach()', async () => {
  const forge = async () => {
    const { owner } = (await fleet.store.inspect('a'))!;
    return Buffer.from(JSON.stringify(['default', ['a'], [owner]])).toString('base64url');
  };
  const lock = await sender.acquire('a');
  const earlier = await forge();
  await expect(receiver.resume(earlier)).rejects.toMatchObject(LOST);
  const handle = await lock.detach();
  for (const forged of [earlier, await forge()]) await expect(receiver.resume(forged)).rejects.toMatchObject(LOST);
  expect((await receiver.resume(handle)).held).toBe(true);
});
