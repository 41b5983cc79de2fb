import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockStore, StoreHold } from '../../../lib/core/contract/index.js';
import { redlockStore, type RedlockStoreOptions } from '../../../lib/stores/redis/redlock/index.js';
import { NEVER, newOwner, request, take } from '../../support/stores/redis/redis-requests.js';
import { RedlockBackend } from '../../support/stores/redis/redlock-backend.js';
import { packageRedlock, type PackageLock, type PackageOptions } from '../../support/stores/redis/redlock-package.js';
import { until } from '../../support/time.js';

let backend: RedlockBackend;
let count = 0;
let key: string;
let direct: Redis[];
let proxied: Redis[];
const stores: LockStore[] = [];

beforeAll(async () => {
  backend = await RedlockBackend.start(3);
  direct = backend.directUrls.map((url) => new Redis(url));
  proxied = backend.urls.map((url) => new Redis(url, { maxRetriesPerRequest: null }));
  for (const client of proxied) client.on('error', () => undefined);
});
afterAll(async () => {
  for (const client of [...direct, ...proxied]) client.disconnect();
  await backend.stop();
});
beforeEach(() => {
  key = `order:${(count += 1)}`;
});
afterEach(async () => {
  for (const { proxy, server } of backend.nodes) {
    server.resume();
    proxy.heal();
  }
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
    const waiting = take(store, key, { wait: true });
    await new Promise((resolve) => setTimeout(resolve, 50));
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
      await new Promise((resolve) => setTimeout(resolve, 1));
      holders -= 1;
    };
    const turns = { ours: 0, theirs: 0 };
    const ours = [await openStore({ pollInterval: '20ms' }), await openStore({ pollInterval: '20ms' })].map(
      async (store) => {
        for (; turns.ours < 40; turns.ours += 1) {
          const hold = await take(store, key, { wait: true });
          await inside();
          expect(await hold.release()).toBe(true);
          await new Promise((resolve) => setTimeout(resolve, 10));
        }
      },
    );
    const theirs = [1, 2].map(async () => {
      const redlock = openPackage({ retryCount: -1, retryDelay: 10 });
      for (; turns.theirs < 20; turns.theirs += 1) {
        const lock = await redlock.lock(key, 5_000);
        await inside();
        await lock.unlock();
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    });
    await Promise.all([...ours, ...theirs]);
    expect(turns.ours).toBeGreaterThanOrEqual(40);
    expect(turns.theirs).toBeGreaterThanOrEqual(20);
    await until(async () => (await valuesOf(key)).every((value) => value === null));
  });
});

/**
 * Requirements of a store, checked against the package (with a timeout added to its clients) and against the store. The
 * package fails each of them. If a later version passes, the store could delegate to it.
 */
describe.each(['the package', 'the store'] as const)('%s', (name) => {
  const ours = name === 'the store';
  const law = ours ? it : it.failing;
  const bound = 1_500;

  /** Acquires a lock on the proxied nodes, with the implementation under test. */
  async function hold(ttl: number): Promise<{ value: string; renew(): Promise<unknown> }> {
    if (!ours) {
      const redlock = packageRedlock(proxied, { bound });
      // Load the scripts on every node first.
      await (await (await redlock.lock(`${key}:first`, ttl)).extend(ttl)).unlock();
      const lock: PackageLock = await redlock.lock(key, ttl);
      return { value: lock.value, renew: () => lock.extend(ttl).catch(() => undefined) };
    }
    const store = await openStore({ urls: backend.urls, nodeTimeout: bound });
    const taken: StoreHold = await take(store, key, { ttl });
    return { value: taken.owner, renew: () => store.renew!([{ hold: taken, ttl }]) };
  }

  /** Connects, and returns a function that requests the key for a given owner. */
  async function acquirer(): Promise<(owner?: string, ttl?: number) => Promise<unknown>> {
    if (ours) {
      const store = await openStore({ urls: backend.urls, nodeTimeout: bound });
      return (owner = newOwner(), ttl = 10_000) => take(store, key, { ttl, owner });
    }
    const redlock = packageRedlock(proxied, { bound });
    // Overriding `_random` is the only way to choose the package's owner token.
    return (owner = newOwner(), ttl = 10_000) => Object.assign(redlock, { _random: () => owner }).lock(key, ttl);
  }

  law('keeps a valid lock when a renewal gets too few replies', async () => {
    const { value, renew } = await hold(10_000);
    const [, second, third] = backend.nodes;
    await second!.server.pause();
    await third!.server.pause();
    await renew();
    second!.server.resume();
    third!.server.resume();
    await new Promise((resolve) => setTimeout(resolve, 300));
    // The holder still relies on the rest of its 10 s lease.
    expect(await valuesOf(key)).toEqual([value, value, value]);
  });

  law('recognizes a grant whose reply was lost when the same owner retries', async () => {
    const acquire = await acquirer();
    const owner = newOwner();
    for (const client of direct) await client.set(key, owner, 'PX', 10_000);
    const asked = await acquire(owner).catch((error: unknown) => error);
    expect(asked).not.toBeInstanceOf(Error);
  });

  law('distinguishes an outage from contention', async () => {
    const acquire = await acquirer();
    await hold(10_000);
    const contended = await failure(acquire());
    await backend.nodes[1]!.server.pause();
    await backend.nodes[2]!.server.pause();
    const outage = await failure(acquire());
    expect(outage.name).not.toBe(contended.name);
  });

  law('refuses a lock that has expired when the replies arrive, even if the wall clock steps back', async () => {
    const acquire = await acquirer();
    for (const { server } of backend.nodes) await server.pause();
    const ttl = 100;
    const acquiring = acquire(newOwner(), ttl).catch((error: unknown) => error);
    await new Promise((resolve) => setTimeout(resolve, ttl + 20));
    const wallClock = Date.now;
    Date.now = () => wallClock() - 5_000;
    try {
      for (const { server } of backend.nodes) server.resume();
      expect(await acquiring).toBeInstanceOf(Error);
    } finally {
      Date.now = wallClock;
    }
  });
});
