// What `@nestjs/locks` asks of a store, on each of ours that can be one. Two processes are two stores on one backend.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockStore } from '../../../lib/index.js';
import { lockStoreOf, type NestjsLockStore } from '../../../lib/integrations/nestjs-locks/index.js';
import { etcdStore } from '../../../lib/stores/etcd/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { mysqlStore } from '../../../lib/stores/mysql/index.js';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { redisStore } from '../../../lib/stores/redis/index.js';
import { redlockStore } from '../../../lib/stores/redlock/index.js';
import { zookeeperStore } from '../../../lib/stores/zookeeper/index.js';
import { sqliteStore } from '../../../lib/stores/sqlite/index.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { sharedMysql } from '../../support/servers/mysql-server.js';
import { memoryProcess } from '../../support/workers/memory-process.js';
import { sharedPostgres } from '../../support/servers/postgres-server.js';
import { sharedRedis } from '../../support/servers/redis/redis-server.js';

const MONTH = 30 * 24 * 3_600_000;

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
    return { create: () => redisStore({ url: server.url }), stop: () => server.stop() };
  },
  postgres: async () => {
    const server = await sharedPostgres();
    return { create: () => postgresStore({ connection: server.url }), stop: () => server.stop() };
  },
  mysql: async () => {
    const server = await sharedMysql();
    return { create: () => mysqlStore({ connection: server.url }), stop: () => server.stop() };
  },
  etcd: async () => {
    const server = await EtcdServer.start();
    return { create: () => etcdStore({ hosts: server.url }), stop: () => server.stop() };
  },
  sqlite: async () => {
    const folder = mkdtempSync(join(tmpdir(), 'locks-'));
    return {
      create: () => sqliteStore({ filename: join(folder, 'locks.db') }),
      stop: () => rmSync(folder, { recursive: true }),
    };
  },
};

describe.each(Object.entries(backends))('%s as a store of @nestjs/locks', (_, start) => {
  let backend: Backend;
  let stores: readonly [NestjsLockStore, NestjsLockStore];
  const key = () => `key ${randomUUID()}`;

  beforeAll(async () => {
    backend = await start();
    // The first store loads the client and creates the tables. On a busy machine that takes longer than a single try waits.
    const first = lockStoreOf(backend.create());
    await first.open();
    await first.close();
    stores = [lockStoreOf(backend.create()), lockStoreOf(backend.create())];
  });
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

  it('gives larger tokens across releases and expiries', async () => {
    const name = key();
    let last = 0;
    for (let round = 0; round < 6; round += 1) {
      const store = stores[round % 2]!;
      const result = await store.acquire(name, `owner ${round}`, round % 3 === 0 ? 400 : 10_000);
      const token = result.acquired ? result.fencingToken : NaN;
      expect(token).toBeGreaterThan(last);
      last = token;
      if (round % 3 === 0) await sleep(600);
      else expect(await store.release(name, `owner ${round}`)).toBe(true);
    }
  });

  it('an expired lock is free, and does not come back by a renewal; a renewed one lasts', async () => {
    const [a, b] = stores;
    const [short, kept] = [key(), key()];
    await a.acquire(short, 'one', 1_000);
    await a.acquire(kept, 'one', 1_000);
    await sleep(600);
    expect(await a.renew(kept, 'one', 1_000)).toBe(true);
    await sleep(600);
    expect([await a.renew(short, 'one', 1_000), await a.release(short, 'one')]).toEqual([false, false]);
    expect(await b.acquire(short, 'two', 2_000)).toMatchObject({ acquired: true });
    expect(await b.acquire(kept, 'two', 2_000)).toEqual({ acquired: false });
  });

  it('of 32 callers exactly one wins, a free key and an expired one', async () => {
    for (const expired of [false, true]) {
      const name = key();
      if (expired) {
        await stores[0].acquire(name, 'gone', 500);
        await sleep(700);
      }
      const race = Array.from({ length: 32 }, (_, index) => stores[index % 2]!.acquire(name, `${index}`, 10_000));
      expect((await Promise.all(race)).filter(({ acquired }) => acquired)).toHaveLength(1);
    }
  });

  it('keeps keys apart exactly, and takes long ones and a month', async () => {
    const base = key();
    const names = ['k', 'K', 'k ', ' k', 'é', 'e\u0301', '__proto__', '🔑', '漢'.repeat(400)].map(
      (name) => `${base}${name}`,
    );
    const results = await Promise.all(names.map((name) => stores[0].acquire(name, 'one', MONTH)));
    expect(results.map(({ acquired }) => acquired)).toEqual(names.map(() => true));
    const released = await Promise.all(names.map((name) => stores[0].release(name, 'one')));
    expect(released).toEqual(names.map(() => true));
  });
});

it('a store that has no lease or no token is refused by name', () => {
  const connection = 'postgres://user@localhost/app';
  expect(() => lockStoreOf(postgresStore({ connection, mode: 'row' }))).toThrow(
    /the postgres store has locks that last as long as a connection/,
  );
  expect(() => lockStoreOf(zookeeperStore({ connectionString: 'localhost:2181' }))).toThrow(
    /the zookeeper store has locks that last as long as a session/,
  );
  expect(() => lockStoreOf(redlockStore({ urls: ['redis://a', 'redis://b', 'redis://c'] }))).toThrow(
    /no fencing tokens/,
  );
});
