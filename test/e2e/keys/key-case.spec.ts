// One UUID in upper and in lower case is one key, in every way to name a lock.
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { decodeHandle, encodeHandle } from '../../../lib/core/engine/holding/transfer.js';
import { DistributedLock, keepLocks, LeaderElection, lockKey, LockModule, LockService } from '../../../lib/index.js';
import { testLocks, type TestLocks } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { until } from '../../support/time.js';

const ID = '9B2F6C1E-7D4A-4E0B-A3C5-5F8E1D2C7B6A';
const UPPER = `order:${ID}`;
const LOWER = 'order:9b2f6c1e-7d4a-4e0b-a3c5-5f8e1d2c7b6a';
const NOW = { wait: 0 };

@Injectable()
class Orders {
  @DistributedLock('order:<id>', NOW)
  async byTemplate(id: string): Promise<string> {
    return id;
  }

  @DistributedLock((id: string) => lockKey`order:${id}`, NOW)
  async byFunction(id: string): Promise<string> {
    return id;
  }
}

let store: TestLocks;
let locks: LockService;
let orders: Orders;
const apps: TestingModule[] = [];

async function start(...providers: Type[]): Promise<TestingModule> {
  const module = Test.createTestingModule({ imports: [LockModule.forRoot(store.options)], providers });
  const app = await module.setLogger(silent).compile();
  apps.push(app);
  return app.init();
}

beforeEach(async () => {
  store = testLocks();
  const app = await start(Orders);
  [locks, orders] = [app.get(LockService), app.get(Orders)];
});
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

describe('a key with an ID in upper case', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['a template', () => orders.byTemplate(ID)],
    ['a key function', () => orders.byFunction(ID)],
    ['withLock()', () => locks.withLock(UPPER, NOW, () => 1)],
    ['one of several keys', () => locks.withLock(['cart:1', UPPER], NOW, () => 1)],
    ['acquire()', () => locks.acquire(UPPER, NOW)],
    ['campaign()', () => locks.campaign(UPPER, NOW, () => 1)],
  ])('is contended for %s while the lower case is held', async (_, call) => {
    store.contend(LOWER);
    await expect(call()).rejects.toMatchObject({ code: 'LOCK_CONTENDED', key: LOWER });
  });

  it('leaves the argument of the method as it is', async () => {
    expect(await orders.byTemplate(ID)).toBe(ID);
  });

  it('is locked once and in one order among several keys, with its own template', async () => {
    const acquired: unknown[] = [];
    locks.on('acquired', ({ key, template }) => void acquired.push([key, template]));
    // 'B' sorts before 'a', and 'b' after it.
    const template = ['order:<id>', 'order:<number>', 'order:<id>'];
    await locks.withLock([UPPER, 'order:9a', LOWER], { template }, () => 1);
    expect(acquired).toEqual([
      ['order:9a', 'order:<number>'],
      [LOWER, 'order:<id>'],
    ]);
  });

  it('is the same key within a call chain', async () => {
    await locks.withLock(LOWER, async (lock) => {
      expect(locks.current(UPPER)).toBe(lock);
      expect(await locks.withLock(UPPER, { reentrant: true }, ({ key }) => key)).toBe(LOWER);
      await expect(locks.withLock(UPPER, NOW, () => 1)).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
    });
    expect(store.taken).toHaveLength(1);
  });

  it('reuses the lock that its transaction has kept', async () => {
    await keepLocks(async () => {
      for (const key of [LOWER, UPPER]) await locks.withLock(key, NOW, () => 1);
    });
    expect(store.taken.map(({ key }) => key)).toEqual([LOWER]);
  });

  it('is inspected, listed and force-released', async () => {
    const rival = store.contend(LOWER, 'web-1');
    const waiting = locks.withLock(LOWER, () => 'ran');
    await rival.met();
    expect(await locks.inspect(UPPER)).toMatchObject({ key: LOWER, holder: 'web-1', localWaiters: 1 });
    expect(await locks.list({ prefix: UPPER })).toMatchObject([{ key: LOWER }]);
    // The command line calls the engine.
    const { runtime } = locks;
    expect(await runtime.engine.admin.inspect(runtime.backend(undefined, 'test'), UPPER)).toMatchObject({
      label: 'web-1',
    });
    expect(await locks.forceRelease(UPPER)).toBe(true);
    expect(await waiting).toBe('ran');
  });

  it('is the same key for the controls of a test', async () => {
    const rival = store.contend(UPPER, 'web-1');
    expect([rival.key, store.held(UPPER), store.holder(UPPER)]).toEqual([LOWER, true, 'web-1']);
    expect(await locks.tryAcquire(UPPER)).toBeNull();
    await rival.met();
    rival.release();
    const lock = await locks.acquire(LOWER);
    store.lose(UPPER);
    expect(lock.held).toBe(false);
  });

  it('is the same election for two providers of one instance', async () => {
    const led = jest.fn();
    const participant = (key: string) => {
      @LeaderElection(key)
      class Feed {
        onLeadershipAcquired = led;
      }
      return Feed;
    };
    await start(participant(UPPER), participant(LOWER));
    await until(() => led.mock.calls.length === 2);
    expect(store.taken.map(({ key }) => key)).toEqual([LOWER]);
  });

  it('is detached and resumed', async () => {
    const handle = await (await locks.acquire(UPPER)).detach();
    expect(await locks.resume(handle)).toMatchObject({ key: LOWER, held: true });
  });

  it('is not resumed from a handle that has only that spelling', async () => {
    const handle = decodeHandle(await (await locks.acquire(LOWER)).detach(), 'test');
    await expect(locks.resume(encodeHandle({ ...handle, keys: [UPPER] }))).rejects.toMatchObject({
      code: 'LOCK_LOST',
      reason: expect.stringContaining('upper case'),
    });
  });
});
