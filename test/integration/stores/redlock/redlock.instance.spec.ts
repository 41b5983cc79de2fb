import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { Redlock as SesameRedlock } from '@sesamecare-oss/redlock';
import { Cluster, Redis, type RedisOptions } from 'ioredis';
import { createRequire } from 'node:module';
import { LockModule, LockService } from '../../../../lib/index.js';
import {
  redlockStore,
  type RedlockInstance,
  type RedlockStoreOptions,
} from '../../../../lib/stores/redis/redlock/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { silent } from '../../../support/fakes/silent-logger.js';
import { RedisSentinel } from '../../../../tools/servers/redis/redis-sentinel.js';
import { RedlockBackend } from '../../../support/stores/redis/redlock-backend.js';
import { allFree } from '../../../support/stores/redis/redlock-fixture.js';
import { until } from '../../../support/time.js';

interface OldLock {
  extend(ttl: number): Promise<OldLock>;
  /** Version 4. */
  unlock?(): Promise<unknown>;
  release?(): Promise<unknown>;
}
type OldRedlock = RedlockInstance & { acquire(resources: string[], ttl: number): Promise<OldLock> };
type RedlockClass = new (clients: Redis[], settings?: object, scripts?: object) => OldRedlock;

// Version 4 has no types, and version 5 does not export its own.
const load = createRequire(import.meta.url);
const Redlock4 = load('redlock') as RedlockClass;
const Redlock5 = (load('redlock-5') as { default: RedlockClass }).default;

const TTL = 120_000;
const NO_RETRY = { retryCount: 0 };
const REFUSED = { name: expect.stringMatching(/^(Lock|Execution)Error$/) };

let backend: RedlockBackend;
let count = 0;

beforeAll(async () => {
  backend = await RedlockBackend.start(3);
});
const cleanUps = useCleanUps();
afterAll(() => backend.stop());

function closing<T extends Redis | Cluster>(client: T): T {
  cleanUps.push(() => client.disconnect());
  return client;
}

const connect = (nodes: number, options: RedisOptions = {}): Redis[] =>
  backend.directUrls.slice(0, nodes).map((url) => closing(new Redis(url, options)));

const release = (lock: OldLock) => (lock.release ? lock.release() : lock.unlock!());

async function start(options: RedlockStoreOptions) {
  const store = redlockStore({ nodeTimeout: '10s', pollInterval: '20ms', ...options });
  const app = await Test.createTestingModule({ imports: [LockModule.forRoot({ store, ttl: TTL, wait: '20s' })] })
    .setLogger(silent)
    .compile();
  await app.init();
  cleanUps.push(() => app.close());
  return { app, locks: app.get(LockService) };
}

/** Holds a key with the old code and then with the new, and expects the other side to be refused each time. */
async function expectMutualExclusion(redlock: OldRedlock, clients: Redis[], locks: LockService, prefix = '') {
  const key = `orders/{${(count += 1)}}:50%`;
  const resource = prefix + key;

  let old = await redlock.acquire([resource], TTL);
  expect(await locks.tryAcquire(key)).toBeNull();
  old = await old.extend(TTL);
  expect(await locks.tryAcquire(key)).toBeNull();
  await release(old);
  await allFree(clients, resource);

  const lock = await locks.acquire(key);
  await expect(redlock.acquire([resource], TTL)).rejects.toMatchObject(REFUSED);
  await lock.extend(2 * TTL);
  await expect(redlock.acquire([resource], TTL)).rejects.toMatchObject(REFUSED);
  await lock.release();
  await allFree(clients, resource);

  await release(await redlock.acquire([resource], TTL));
}

describe.each<[string, RedlockClass]>([
  ['redlock 4', Redlock4],
  ['redlock 5', Redlock5],
  ['@sesamecare-oss/redlock', SesameRedlock as RedlockClass],
])('redlockStore({ redlock }) with %s', (_, Redlock) => {
  it.each([1, 2, 3])('excludes the instance and is excluded by it, on %i nodes', async (nodes) => {
    const clients = connect(nodes);
    const redlock = new Redlock(clients, NO_RETRY);
    await expectMutualExclusion(redlock, clients, (await start({ redlock })).locks);
  });

  it("uses the clients' keyPrefix and database", async () => {
    const clients = connect(3, { keyPrefix: 'shop:', db: 2 });
    const redlock = new Redlock(clients, { ...NO_RETRY, db: 2 });
    await expectMutualExclusion(redlock, clients, (await start({ redlock })).locks);
  });

  it('maps keys to prefixed resources with the prefix option', async () => {
    const clients = connect(3);
    const redlock = new Redlock(clients, NO_RETRY);
    await expectMutualExclusion(redlock, clients, (await start({ redlock, prefix: 'locks' })).locks, 'locks:');
  });

  it('waits for one resource of a lock on several, until the instance releases it', async () => {
    const redlock = new Redlock(connect(3), NO_RETRY);
    const { locks } = await start({ redlock });
    const keys = [`from:${(count += 1)}`, `to:${count}`];
    const old = await redlock.acquire(keys, TTL);
    const events: string[] = [];
    const waiting = locks.withLock(keys[1]!, () => events.push('acquired'));
    await until(async () => (await locks.inspect(keys[1]!))?.localWaiters === 1);

    events.push('releasing');
    await release(old);
    await waiting;
    expect(events).toEqual(['releasing', 'acquired']);
  });

  it('leaves the instance usable after shutdown', async () => {
    const redlock = new Redlock(connect(3), NO_RETRY);
    const { app } = await start({ redlock });
    await app.close();
    await expect(redlock.acquire([`order:${(count += 1)}`], TTL)).resolves.toBeDefined();
  });

  it('rejects a Cluster client', () => {
    const cluster = closing(new Cluster([{ host: '127.0.0.1', port: 1 }], { lazyConnect: true }));
    expect(() => redlockStore({ redlock: new Redlock([cluster as never]) })).toThrow(
      /redlock\.(servers|clients)\[0\] is a Cluster, but must be/,
    );
  });
});

describe('redlockStore({ redlock })', () => {
  it('does not take half of an even number of nodes for a majority', async () => {
    const clients = connect(2);
    const { locks } = await start({ redlock: new Redlock5(clients) });
    await clients[0]!.set('half', 'another owner', 'PX', TTL);
    expect(await locks.tryAcquire('half', { wait: 0 })).toBeNull();
  });

  it('shares locks with an instance on a Sentinel client', async () => {
    const set = await RedisSentinel.start();
    cleanUps.push(() => set.stop());
    const clients = [closing(new Redis({ name: set.name, sentinels: [...set.sentinels] }))];
    const redlock = new Redlock5(clients, NO_RETRY);
    await expectMutualExclusion(redlock, clients, (await start({ redlock })).locks);
  }, 90_000);

  it.each([
    [0, 2],
    [2, 0],
  ])('rejects @sesamecare-oss/redlock with db %i on clients with db %i', async (db, clientDb) => {
    const clients = connect(3, { db: clientDb });
    const store = redlockStore({ redlock: new SesameRedlock(clients, db === 0 ? {} : { db }) });
    cleanUps.push(() => store.close());
    await expect(store.open()).rejects.toThrow(`redlock locks in database ${db} (its db setting), but its client`);
  });

  it('rejects a custom acquire script', () => {
    const clients = connect(1, { lazyConnect: true });
    const rename = (script: string) => script.replaceAll('key,', '"app:" .. key,');
    const instances = [
      new Redlock4(clients, { lockScript: rename }),
      new Redlock5(clients, {}, { acquireScript: rename }),
    ];
    for (const redlock of instances) expect(() => redlockStore({ redlock })).toThrow(/has a custom acquire script/);
  });

  it.each([[null], [{}], [[]], [{ servers: [] }], ['redis://:secret@a'], [Redlock5]])(
    'rejects %p as the instance',
    (redlock) => {
      expect(() => redlockStore({ redlock } as never)).toThrow(
        /redlock is (?!.*secret).*, but must be the result of new Redlock/,
      );
    },
  );

  it.each([{ clients: [] }, { urls: ['redis://a'] }, { options: {} }])('rejects %j beside the instance', (other) => {
    const redlock = new Redlock5(connect(1, { lazyConnect: true }));
    expect(() => redlockStore({ redlock, ...other })).toThrow(`both redlock and ${Object.keys(other)[0]} are given`);
  });
});
