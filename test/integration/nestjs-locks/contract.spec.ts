// The store contract of `@nestjs/locks`, on every compatible store. Two stores on one backend represent two processes.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockStore } from '../../../lib/index.js';
import {
  lockStoreOf,
  type NestjsLockResult,
  type NestjsLockStore,
} from '../../../lib/integrations/nestjs-locks/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { memoryProcess } from '../../support/workers/memory-process.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const MONTH = 30 * 24 * 3_600_000;
const TTL = 3_000;

const tokenOf = (result: NestjsLockResult): number => (result.acquired ? result.fencingToken : NaN);

interface Backend {
  create(): LockStore;
  stop?(): unknown;
}

const backends: Record<string, () => Promise<Backend>> = {
  memory: async () => {
    const shared = memoryStore();
    return { create: () => memoryProcess(shared) };
  },
  redis: async () => {
    const server = await sharedRedis();
    return { create: () => redisStore({ url: server.url, ...TIMEOUTS }), stop: () => server.stop() };
  },
  postgres: async () => {
    const server = await sharedPostgres();
    return { create: () => postgresStore({ connection: server.url, ...TIMEOUTS }), stop: () => server.stop() };
  },
  mysql: async () => {
    const server = await sharedMysql();
    return { create: () => mysqlStore({ connection: server.url, ...TIMEOUTS }), stop: () => server.stop() };
  },
  mongodb: async () => {
    const server = await MongodbServer.start();
    return { create: () => mongodbStore({ url: server.url }), stop: () => server.stop() };
  },
  etcd: async () => {
    const server = await EtcdServer.start();
    return { create: () => etcdStore({ hosts: server.url, ...TIMEOUTS }), stop: () => server.stop() };
  },
  sqlite: async () => {
    const folder = mkdtempSync(join(tmpdir(), 'locks-'));
    return {
      create: () => sqliteStore({ filename: join(folder, 'locks.db') }),
      stop: () => rmSync(folder, { recursive: true }),
    };
  },
};

const available = Object.entries(backends).filter(([name]) => hasServer(name));

describe.each(available)('%s as a store of @nestjs/locks', (_, start) => {
  let backend: Backend;
  let stores: readonly [NestjsLockStore, NestjsLockStore];
  const key = () => `key ${randomUUID()}`;

  /** Returns the tokens that 32 concurrent callers were granted. */
  async function race(name: string): Promise<number[]> {
    const calls = Array.from({ length: 32 }, (_, index) => stores[index % 2]!.acquire(name, `${index}`, 10_000));
    return (await Promise.all(calls)).filter(({ acquired }) => acquired).map(tokenOf);
  }

  beforeAll(async () => {
    backend = await start();
    stores = [lockStoreOf(backend.create()), lockStoreOf(backend.create())];
    for (const store of stores) await store.open();
  }, 60_000);
  afterAll(async () => {
    await Promise.all(stores.map((store) => store.close()));
    await backend.stop?.();
  });

  it('takes a free key once, also for the same owner, with a token that is a safe integer', async () => {
    const [a, b] = stores;
    const name = key();
    const result = await a.acquire(name, 'one', 10_000);
    expect(result).toEqual({ acquired: true, fencingToken: expect.any(Number) });
    expect(Number.isSafeInteger('fencingToken' in result && result.fencingToken)).toBe(true);
    expect(await a.acquire(name, 'one', 10_000)).toEqual({ acquired: false });
    expect(await a.acquire(name, 'two', 10_000)).toEqual({ acquired: false });
    expect(await b.acquire(name, 'two', 10_000)).toEqual({ acquired: false });
  });

  it('lets only its owner renew and release', async () => {
    const [a, b] = stores;
    const name = key();
    await a.acquire(name, 'one', 10_000);
    for (const store of stores) {
      expect([await store.renew(name, 'two', 10_000), await store.release(name, 'two')]).toEqual([false, false]);
    }
    expect([await a.renew(name, 'one', 10_000), await a.release(name, 'one')]).toEqual([true, true]);
    expect([await a.renew(name, 'one', 10_000), await a.release(name, 'one')]).toEqual([false, false]);
    expect(await b.acquire(name, 'two', 10_000)).toMatchObject({ acquired: true });
  });

  it('gives larger tokens across releases', async () => {
    const name = key();
    let last = 0;
    for (const store of [...stores, ...stores]) {
      const token = tokenOf(await store.acquire(name, 'one', 10_000));
      expect(token).toBeGreaterThan(last);
      last = token;
      expect(await store.release(name, 'one')).toBe(true);
    }
  });

  it('grants a key to one of the waiters that are woken when its release is sent', async () => {
    const [store] = stores;
    const name = key();
    const owners = ['a', 'b', 'c'];
    let holder = 'first';
    await store.acquire(name, holder, 10_000);
    for (let round = 0; round < 40; round += 1) {
      const released = store.release(name, holder);
      const results = await Promise.all(owners.map((owner) => store.acquire(name, owner, 10_000)));
      const winners = owners.filter((_, index) => results[index]!.acquired);
      expect([await released, winners.length]).toEqual([true, 1]);
      holder = winners[0]!;
    }
  });

  it('grants a free key to exactly one of 32 callers', async () => {
    expect(await race(key())).toHaveLength(1);
  });

  it('keeps a renewed lock, and grants an expired one to exactly one caller, with a larger token', async () => {
    const [a, b] = stores;
    const [expiring, renewed] = [key(), key()];
    await a.acquire(renewed, 'one', 1.5 * TTL);
    const token = tokenOf(await a.acquire(expiring, 'one', 1.5 * TTL));
    let winners: number[] = [];
    await until(async () => {
      // Both leases age, and one is renewed. The shorter ttl fits into an etcd session even after a late keep-alive.
      await sleep(TTL / 6);
      expect(await a.renew(renewed, 'one', TTL)).toBe(true);
      winners = await race(expiring);
      return winners.length > 0;
    }, 20_000);
    expect(winners).toHaveLength(1);
    expect(winners[0]).toBeGreaterThan(token);
    expect([await a.renew(expiring, 'one', TTL), await a.release(expiring, 'one')]).toEqual([false, false]);
    expect(await b.acquire(renewed, 'two', TTL)).toEqual({ acquired: false });
  });

  it('lets a lease that is held at close expire by itself', async () => {
    const closing = lockStoreOf(backend.create());
    const [long, short] = [key(), key()];
    await closing.acquire(long, 'one', 60_000);
    await closing.acquire(short, 'one', TTL);
    await closing.close();
    expect(await stores[0].acquire(long, 'two', TTL)).toEqual({ acquired: false });
    await until(async () => (await stores[0].acquire(short, 'two', TTL)).acquired);
  });

  it('compares keys exactly, and accepts long keys and a ttl of a month', async () => {
    const [base, long] = [key(), '漢'.repeat(1_500)];
    const names = ['k', 'K', 'k ', ' k', 'é', 'e\u0301', '__proto__', 'k\t', '🔑', `${long}x`, `${long}y`].map(
      (name) => `${base}${name}`,
    );
    const results = await Promise.all(names.map((name) => stores[0].acquire(name, 'one', MONTH)));
    expect(results.map(({ acquired }) => acquired)).toEqual(names.map(() => true));
    const released = await Promise.all(names.map((name) => stores[0].release(name, 'one')));
    expect(released).toEqual(names.map(() => true));
  });
});

it('a store without leases or tokens is rejected by name', () => {
  expect(() => lockStoreOf(zookeeperStore({ connectionString: 'localhost:2181' }))).toThrow(
    /the zookeeper store has locks that last as long as a session/,
  );
  expect(() => lockStoreOf(redlockStore({ urls: ['redis://a', 'redis://b', 'redis://c'] }))).toThrow(
    /no fencing tokens/,
  );
});
