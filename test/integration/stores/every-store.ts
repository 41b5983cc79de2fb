import { afterAll } from '@jest/globals';
import type { LockStore } from '../../../lib/index.js';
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
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { PATIENT } from './tls-cases.js';

async function started<Server extends { stop(): unknown }>(starting: Server | Promise<Server>): Promise<Server> {
  const server = await starting;
  afterAll(() => server.stop() as Promise<void>);
  return server;
}

/** Starts each installed server, and calls `onStore` with a function that creates a store on it. */
export async function onEveryStore(
  onStore: (name: string, create: () => LockStore) => void,
): Promise<{ redisUrl?: string }> {
  let redisUrl: string | undefined;
  const memory = memoryStore();
  onStore('memory', () => memory);
  const { filename } = await started(new SqliteBackend());
  onStore('SQLite', () => sqliteStore({ filename, commandTimeout: PATIENT.commandTimeout }));
  if (hasServer('redis')) {
    const urls = await Promise.all([1, 2, 3].map(async () => (await started(RedisServer.start())).url));
    onStore('Redis', () => redisStore({ url: urls[0]!, ...PATIENT }));
    onStore('Redlock', () => redlockStore({ urls, prefix: 'red', nodeTimeout: '20s', connectTimeout: '20s' }));
    redisUrl = urls[0];
  }
  if (hasServer('postgres')) {
    const { url } = await started(PostgresServer.start());
    onStore('PostgreSQL', () => postgresStore({ connection: url, ...PATIENT }));
  }
  if (hasServer('mysql')) {
    const { url } = await started(MysqlServer.start());
    onStore('MySQL', () => mysqlStore({ connection: url, ...PATIENT }));
  }
  if (hasServer('mongodb')) {
    const { url } = await started(MongodbServer.start());
    onStore('MongoDB', () => mongodbStore({ url, database: 'shop', ...PATIENT }));
  }
  if (hasServer('etcd')) {
    const { url } = await started(EtcdServer.start());
    onStore('etcd', () => etcdStore({ hosts: url, ...PATIENT }));
  }
  if (hasServer('zookeeper')) {
    const { url } = await started(ZookeeperServer.start());
    onStore('ZooKeeper', () => zookeeperStore({ connectionString: url, ...PATIENT }));
  }
  return { redisUrl };
}
