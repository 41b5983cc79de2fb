// Applications on one server stay apart if they differ in a single setting, such as the prefix or the schema.
import { afterAll, describe, expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import { Sequelize } from 'sequelize';
import { SHARED, type LockStore, type RecordStore } from '../../../lib/core/contract/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { storeOpener, useCleanUps } from '../../support/clean-ups.js';
import { mikroOrmFork } from '../../support/orms/owners.mjs';
import { NEVER, newOwner, request, take } from '../../support/stores/requests.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { PATIENT } from './tls-cases.js';

const opened = storeOpener(useCleanUps());

/** One name begins with the other. */
const NAMES = ['app', 'app_2'] as const;

async function started<Server extends { stop(): unknown }>(starting: Server | Promise<Server>): Promise<Server> {
  const server = await starting;
  afterAll(() => server.stop() as Promise<void>);
  return server;
}

function withPath(url: string, path: string | number): string {
  return Object.assign(new URL(url), { pathname: `/${path}` }).href;
}

/** Opens two stores with the first name, and one with the second. */
async function openAll<Store extends LockStore | RecordStore>(create: (name: string) => Store) {
  const open = (name: string) => opened(create(name));
  return { store: await open(NAMES[0]), peer: await open(NAMES[0]), stranger: await open(NAMES[1]) };
}

function keepsApart<Options>(
  title: string,
  [createLocks, createRecords]: readonly [(options: Options) => LockStore, ((options: Options) => RecordStore)?],
  optionsOf: (name: string, feature: 'locks' | 'records') => NoInfer<Options>,
): void {
  describe(title, () => {
    it('separates locks', async () => {
      const { store, peer, stranger } = await openAll((name) => createLocks(optionsOf(name, 'locks')));
      const key = newOwner();
      const theirs = await take(stranger, key, { ttl: NEVER });
      expect(await store.inspect(key)).toBeUndefined();
      expect((await store.list?.({ prefix: key, limit: 10 })) ?? []).toEqual([]);
      await take(store, key, { ttl: NEVER });
      expect(await peer.acquire(request(key))).toMatchObject({ acquired: false });
      expect(await peer.forceRelease(key)).toBe(true);
      expect(await theirs.release()).toBe(true);

      if (!store.modes?.includes('shared')) return;
      const reader = await take(stranger, key, { mode: SHARED, ttl: NEVER });
      await (await take(store, key, { mode: SHARED, ttl: NEVER })).release();
      expect(await peer.acquire(request(key))).toMatchObject({ acquired: true });
      expect(await reader.release()).toBe(true);
    });

    if (createRecords === undefined) return;
    it('separates records', async () => {
      const { store, peer, stranger } = await openAll((name) => createRecords(optionsOf(name, 'records')));
      const key = newOwner();
      await store.acquire(key, 'first', 'f', NEVER);
      await store.complete(key, 'first', 'paid', NEVER);
      expect(await peer.acquire(key, 'second', 'f', NEVER)).toMatchObject({ response: 'paid' });
      expect(await stranger.acquire(key, 'third', 'f', NEVER)).toEqual({ state: 'acquired' });
    });
  });
}

if (hasServer('redis')) {
  const { url } = await started(RedisServer.start());
  const redis = [redisStore, redisRecords] as const;
  const databaseOf = (name: string) => withPath(url, name.length);
  const node = { nodeTimeout: '20s', connectTimeout: '20s' } as const;
  keepsApart('the prefix on Redis', redis, (prefix) => ({ url, prefix, ...PATIENT }));
  keepsApart('the database on Redis', redis, (name) => ({ url: databaseOf(name), ...PATIENT }));
  keepsApart('the prefix of Redlock', [redlockStore], (prefix) => ({ urls: [url], prefix, ...node }));
  keepsApart('the database of Redlock', [redlockStore], (name) => ({ urls: [databaseOf(name)], ...node }));
}

if (hasServer('postgres')) {
  const server = await started(PostgresServer.start());
  for (const name of NAMES) await server.query(`CREATE SCHEMA ${name}`);
  const postgres = [postgresStore, postgresRecords] as const;
  const options = { connection: server.url, ...PATIENT };
  const ormOn = (schema: string) => ({ pool: new Sequelize(server.url, { schema }), ...PATIENT });
  keepsApart('the table on PostgreSQL', postgres, (name, feature) => ({ ...options, table: `${feature}_${name}` }));
  keepsApart('the schema on PostgreSQL', postgres, (schema) => ({ ...options, schema }));
  keepsApart('the schema of an ORM', postgres, ormOn);
  keepsApart('the schema of a fork of MikroORM', postgres, (schema) => ({
    pool: mikroOrmFork(server.url, schema),
    ...PATIENT,
  }));
  keepsApart('a schema that overrides that of an ORM', postgres, (schema) => ({ ...ormOn('public'), schema }));
}

if (hasServer('mysql')) {
  const { url } = await started(MysqlServer.start());
  const admin = await mysql.createConnection(url);
  await Promise.all(NAMES.map((name) => admin.query(`CREATE DATABASE ${name}`))).finally(() => admin.end());
  const stores = [mysqlStore, mysqlRecords] as const;
  const options = { connection: url, ...PATIENT };
  keepsApart('the table on MySQL', stores, (name, feature) => ({ ...options, table: `${feature}_${name}` }));
  keepsApart('the database on MySQL', stores, (name) => ({ ...options, connection: withPath(url, name) }));
}

const { filename } = await started(new SqliteBackend());
keepsApart('the table on SQLite', [sqliteStore, sqliteRecords], (name, feature) => ({
  filename,
  table: `${feature}_${name}`,
  commandTimeout: PATIENT.commandTimeout,
}));

if (hasServer('mongodb')) {
  const server = await started(MongodbServer.start());
  const mongodb = [mongodbStore, mongodbRecords] as const;
  const options = { url: withPath(server.url, 'shop'), ...PATIENT };
  keepsApart('the collection on MongoDB', mongodb, (collection) => ({ ...options, collection }));
  keepsApart('the database in a MongoDB URL', mongodb, (name) => ({ ...options, url: withPath(server.url, name) }));
  keepsApart('a database that overrides that of a MongoDB URL', mongodb, (database) => ({ ...options, database }));
}

if (hasServer('etcd')) {
  const options = { hosts: (await started(EtcdServer.start())).url, ...PATIENT };
  keepsApart('the prefix on etcd', [etcdStore], (prefix) => ({ ...options, prefix }));
  // Unlike an underscore, a hyphen sorts before the slash that follows the prefix.
  keepsApart('a hyphenated prefix on etcd', [etcdStore], (name) => ({ ...options, prefix: name.replace('_', '-') }));
}

if (hasServer('zookeeper')) {
  const options = { connectionString: (await started(ZookeeperServer.start())).url, ...PATIENT };
  keepsApart('the root on ZooKeeper', [zookeeperStore], (name) => ({ ...options, root: `/${name}` }));
}
