// `forRoot({ store })` is evaluated once, and every application of a test file starts from the same store object.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { INestApplicationContext, ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService, type RecordStore } from '../../../lib/idempotency/index.js';
import { LockModule, LockService, type LockStore } from '../../../lib/index.js';
import { provideIdempotencyStore } from '../../../lib/integrations/nestjs-idempotency/index.js';
import { provideLockStore, type NestjsLockStore } from '../../../lib/integrations/nestjs-locks/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const apps: INestApplicationContext[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

async function start(metadata: ModuleMetadata): Promise<INestApplicationContext> {
  const app = await Test.createTestingModule(metadata).compile();
  app.useLogger(false);
  apps.push(app);
  return app.init();
}

/** Registers the tests of one application after another, and of two at once. `work` must succeed in each. */
function reusable(
  configure: () => ModuleMetadata,
  work: (app: INestApplicationContext, key: string) => Promise<void>,
): void {
  it('serves one application after another, and survives the end of one of two', async () => {
    const metadata = configure();
    const first = await start(metadata);
    await work(first, 'a');
    await first.close();

    const [second, third] = [await start(metadata), await start(metadata)];
    await work(second, 'b');
    await second.close();
    await work(third, 'c');
  });
}

function lockStore(name: string, create: () => LockStore): void {
  describe(`the ${name} store`, () => {
    const configure = () => ({ imports: [LockModule.forRoot({ store: create(), wait: '30s', shutdownTimeout: 0 })] });

    reusable(configure, async (app, key) => {
      expect(await app.get(LockService).withLock(key, () => 'done')).toBe('done');
    });

    it('keeps the lock of one application when another closes', async () => {
      const metadata = configure();
      const [first, second] = [await start(metadata), await start(metadata)];
      const lock = await second.get(LockService).acquire('shared');
      expect(await first.get(LockService).tryAcquire('shared')).toBeNull();
      await first.close();
      expect(await lock.release()).toBe(true);
    });
  });
}

function recordStore(name: string, create: () => RecordStore): void {
  describe(`the ${name} record store`, () => {
    reusable(
      () => ({ imports: [IdempotencyModule.forRoot({ records: create() })] }),
      async (app, key) => {
        const idempotency = app.get(IdempotencyService);
        expect(await idempotency.run(key, () => 'first')).toBe('first');
        expect(await idempotency.run(key, () => 'repeat')).toBe('first');
      },
    );
  });
}

class Registry {
  source: unknown;

  registerSource(source: unknown): void {
    this.source = source;
  }
}

function nestjsLocks(name: string, create: () => LockStore): void {
  describe(`provideLockStore() with ${name}`, () => {
    reusable(
      () => ({ providers: [Registry, provideLockStore(Registry, create())] }),
      async (app, key) => {
        const source = app.get(Registry).source as NestjsLockStore;
        expect(await source.acquire(`nestjs:${key}`, 'owner', 30_000)).toMatchObject({ acquired: true });
        expect(await source.release(`nestjs:${key}`, 'owner')).toBe(true);
      },
    );
  });
}

function guardsLaterApplications(create: () => LockStore & { guardTxn(lock: never): readonly unknown[] }) {
  it('guardTxn() of the configured store accepts the lock of a later application', async () => {
    const store = create();
    const metadata = { imports: [LockModule.forRoot({ store, wait: '30s' })] };
    await (await start(metadata)).close();
    const locks = (await start(metadata)).get(LockService);
    expect(await locks.withLock('guarded', (lock) => store.guardTxn(lock as never))).toHaveLength(1);
  });
}

lockStore('memory', memoryStore);
recordStore('memory', memoryRecords);

if (hasServer('redis')) {
  const servers = [await RedisServer.start(), await RedisServer.start(), await RedisServer.start()] as const;
  afterAll(() => Promise.all(servers.map((server) => server.stop())));
  const { url } = servers[0];
  lockStore('redis', () => redisStore({ url, ...TIMEOUTS }));
  lockStore('redlock', () =>
    redlockStore({ urls: servers.map(({ url }) => url), prefix: 'redlock', nodeTimeout: '10s' }),
  );
  recordStore('redis', () => redisRecords({ url, ...TIMEOUTS }));
  nestjsLocks('redis', () => redisStore({ url, ...TIMEOUTS }));
  describe('provideIdempotencyStore()', () => {
    reusable(
      () => ({ providers: [Registry, provideIdempotencyStore(Registry, redisRecords({ url, ...TIMEOUTS }))] }),
      async (app, key) => {
        const source = app.get(Registry).source as RecordStore;
        expect(await source.acquire(`nestjs:${key}`, 'owner', '', 30_000)).toEqual({ state: 'acquired' });
      },
    );
  });
}

if (hasServer('postgres')) {
  const server = await sharedPostgres();
  afterAll(() => server.stop());
  lockStore('postgres', () => postgresStore({ connection: server.url, ...TIMEOUTS }));
  recordStore('postgres', () => postgresRecords({ connection: server.url, ...TIMEOUTS }));
}

if (hasServer('mysql')) {
  const server = await sharedMysql();
  afterAll(() => server.stop());
  lockStore('mysql', () => mysqlStore({ connection: server.url, ...TIMEOUTS }));
  recordStore('mysql', () => mysqlRecords({ connection: server.url, ...TIMEOUTS }));
}

if (hasServer('mongodb')) {
  const server = await MongodbServer.start();
  afterAll(() => server.stop());
  lockStore('mongodb', () => mongodbStore({ url: server.url }));
  recordStore('mongodb', () => mongodbRecords({ url: server.url }));
}

const folder = mkdtempSync(join(tmpdir(), 'applications-'));
afterAll(() => rmSync(folder, { recursive: true }));
lockStore('sqlite', () => sqliteStore({ filename: join(folder, 'locks.db') }));
recordStore('sqlite', () => sqliteRecords({ filename: join(folder, 'records.db') }));

if (hasServer('etcd')) {
  const server = await EtcdServer.start();
  afterAll(() => server.stop());
  const create = () => etcdStore({ hosts: server.url, ...TIMEOUTS });
  lockStore('etcd', create);
  nestjsLocks('etcd', create);
  describe('etcd', () => guardsLaterApplications(create));
}

if (hasServer('zookeeper')) {
  const server = await ZookeeperServer.start();
  afterAll(() => server.stop());
  const create = () => zookeeperStore({ connectionString: `127.0.0.1:${server.port}` });
  lockStore('zookeeper', create);
  describe('zookeeper', () => guardsLaterApplications(create));
}
