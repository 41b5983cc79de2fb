import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redlockStore, type RedlockStoreOptions } from '../../../../lib/stores/redis/redlock/index.js';
import { NEVER, request, take } from '../../../support/stores/requests.js';
import { RedlockBackend } from '../../../support/stores/redis/redlock-backend.js';
import { packageRedlock, type PackageOptions } from '../../../support/stores/redis/redlock-package.js';
import { elapse, until } from '../../../support/time.js';

let backend: RedlockBackend;
let count = 0;
let key: string;
let direct: Redis[];
const stores: LockStore[] = [];

beforeAll(async () => {
  backend = await RedlockBackend.start(3);
  direct = backend.directUrls.map((url) => new Redis(url));
});
afterAll(async () => {
  for (const client of direct) client.disconnect();
  await backend.stop();
});
beforeEach(() => {
  key = `order:${(count += 1)}`;
});
afterEach(async () => {
  await Promise.all(stores.splice(0).map((store) => store.close()));
});

async function openStore(options: Partial<RedlockStoreOptions> = {}): Promise<LockStore> {
  const store = redlockStore({
    urls: backend.directUrls,
    prefix: '',
    pollInterval: '50ms',
    nodeTimeout: '5s',
    ...options,
  });
  stores.push(store);
  await store.open();
  return store;
}

const openPackage = (options?: PackageOptions) => packageRedlock(direct, options);

async function valuesOf(name: string): Promise<(string | null)[]> {
  return Promise.all(direct.map((client) => client.get(name)));
}

async function failure(promise: Promise<unknown>): Promise<Error> {
  return promise.then(
    () => {
      throw new Error('it did not fail');
    },
    (error: unknown) => error as Error,
  );
}

describe('the redlock package beside the store', () => {
  it('cannot acquire a lock of the store, even after a renewal, until it is released', async () => {
    const store = await openStore();
    const redlock = openPackage();
    const hold = await take(store, key, { ttl: 10_000 });
    await until(async () => (await valuesOf(key)).every((value) => value === hold.owner));
    for (let round = 0; round < 2; round += 1) {
      expect(await failure(redlock.lock(key, 10_000))).toMatchObject({ name: 'LockError' });
      expect(await store.renew!([{ hold, ttl: 10_000 }])).toEqual(['renewed']);
    }
    expect(await hold.release()).toBe(true);
    await (await redlock.lock(key, 10_000)).unlock();
    await until(async () => (await valuesOf(key)).every((value) => value === null));
  });

  it('excludes the store, even after a renewal, until it releases', async () => {
    const store = await openStore();
    const lock = await openPackage().lock(key, 10_000);
    expect((await store.inspect(key))?.owner).toBe(lock.value);
    for (let round = 0; round < 2; round += 1) {
      const refused = await store.acquire(request(key));
      expect(refused).toMatchObject({ acquired: false, holder: { remaining: expect.any(Number) } });
      await lock.extend(10_000);
    }
    await lock.unlock();
    await take(store, key);
  });

  it('yields a key to a waiter at the next poll after a release, or at expiry after a crash', async () => {
    const store = await openStore({ pollInterval: '100ms' });
    const lock = await openPackage().lock(key, NEVER);
    let refusals = 0;
    const waiting = take(store, key, { wait: true, onStatus: () => (refusals += 1) });
    await until(() => refusals > 1);
    await lock.unlock();
    expect(await (await waiting).release()).toBe(true);

    const slow = await openStore({ pollInterval: NEVER });
    const taken = performance.now();
    await openPackage().lock(key, 1_500);
    await take(slow, key, { wait: true });
    expect(performance.now() - taken).toBeGreaterThanOrEqual(1_495);
  });

  it('shares locks with a store that has a prefix', async () => {
    const store = await openStore({ prefix: 'lock' });
    const hold = await take(store, key);
    expect(await failure(openPackage().lock(`lock:${key}`, 10_000))).toMatchObject({ name: 'LockError' });
    await hold.release();
    const lock = await openPackage().lock(`lock:${key}`, 10_000);
    expect((await store.acquire(request(key))).acquired).toBe(false);
    await lock.unlock();
  });

  it('never overlaps with the store under contention, and neither starves', async () => {
    let holders = 0;
    const inside = async (): Promise<void> => {
      expect((holders += 1)).toBe(1);
      await elapse(1);
      holders -= 1;
    };
    const turns = { ours: 0, theirs: 0 };
    const deadline = performance.now() + 30_000;
    // A side that stopped after its own turns would leave the key to one that it has starved.
    const isRunning = () => Math.min(turns.ours, turns.theirs) < 20 && performance.now() < deadline;
    const ours = [await openStore({ pollInterval: '20ms' }), await openStore({ pollInterval: '20ms' })].map(
      async (store) => {
        while (isRunning()) {
          const hold = await take(store, key, { wait: true });
          await inside();
          turns.ours += 1;
          expect(await hold.release()).toBe(true);
          await elapse(10);
        }
      },
    );
    const theirs = [1, 2].map(async () => {
      const redlock = openPackage({ retryCount: -1, retryDelay: 10 });
      while (isRunning()) {
        const lock = await redlock.lock(key, 5_000);
        await inside();
        turns.theirs += 1;
        await lock.unlock();
        await elapse(10);
      }
    });
    await Promise.all([...ours, ...theirs]);
    expect(turns.ours).toBeGreaterThanOrEqual(20);
    expect(turns.theirs).toBeGreaterThanOrEqual(20);
    await until(async () => (await valuesOf(key)).every((value) => value === null));
  });
});
