import { register } from 'node:module';
import type { Redis } from 'ioredis';
import type { RecordStore } from '../../../lib/idempotency/index.js';
import type { LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/single-server/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import type { Address } from '../../support/servers/redis/redis-cluster.js';

export type RedisLibrary = 'ioredis' | 'node-redis';

/** Tells a worker process which store to create. */
export type StoreConfig =
  | { readonly kind: 'redis'; readonly url: string; readonly library?: RedisLibrary }
  | { readonly kind: 'sentinel'; readonly name: string; readonly sentinels: Address[]; readonly library: RedisLibrary }
  | { readonly kind: 'cluster'; readonly nodes: Address[]; readonly library: RedisLibrary }
  | { readonly kind: 'redlock' | 'etcd' | 'zookeeper'; readonly urls: readonly string[] }
  | { readonly kind: 'postgres' | 'mysql'; readonly url: string }
  | { readonly kind: 'sqlite'; readonly filename: string };

/**
 * Creates a store with its default options.
 * @param shortSessions makes sessions time out about as soon as a lease of one second
 */
export async function createStore(config: StoreConfig, shortSessions = true): Promise<LockStore> {
  switch (config.kind) {
    case 'redis':
      if (config.library === 'node-redis') hideIoredis();
      return redisStore({ url: config.url });
    case 'sentinel':
    case 'cluster':
      return redisStore({ client: await (config.library === 'ioredis' ? ioredis(config) : nodeRedis(config)) });
    case 'redlock':
      return redlockStore({ urls: config.urls });
    case 'postgres':
      return postgresStore({ connection: config.url, keepAlive: shortSessions ? '1s' : undefined });
    case 'mysql':
      return mysqlStore({ connection: config.url });
    case 'etcd':
      return etcdStore({ hosts: config.urls });
    case 'zookeeper':
      return zookeeperStore({
        connectionString: config.urls.join(','),
        sessionTimeout: shortSessions ? '2s' : undefined,
        tickTime: '500ms',
      });
    case 'sqlite':
      return sqliteStore({ filename: config.filename });
  }
}

/** Creates the store for idempotency records on the same server. */
export function createRecords(config: StoreConfig): RecordStore | undefined {
  if (config.kind === 'redis') return redisRecords({ url: config.url });
  if (config.kind === 'postgres') return postgresRecords({ connection: config.url });
  if (config.kind === 'mysql') return mysqlRecords({ connection: config.url });
  return undefined;
}

type Topology = Extract<StoreConfig, { kind: 'sentinel' | 'cluster' }>;

async function ioredis(config: Topology) {
  const { Cluster, Redis } = await import('ioredis');
  const client =
    config.kind === 'cluster'
      ? new Cluster(config.nodes)
      : new Redis({ name: config.name, sentinels: config.sentinels, failoverDetector: true, socketTimeout: 2_000 });
  client.on('error', () => undefined);
  if (client instanceof Redis) reconnectAfterInterruptedLookup(client);
  return client;
}

/**
 * The recipe of docs/stores/redis.md. Without it, ioredis ends for good if a failover is announced while it asks for
 * the master.
 */
export function reconnectAfterInterruptedLookup(client: Redis): void {
  client.on('error', ({ message }: Error) => {
    if (message === 'Connection is closed.') client.once('end', () => void client.connect().catch(() => undefined));
  });
}

async function nodeRedis(config: Topology) {
  const { createCluster, createSentinel } = await import('redis');
  const client =
    config.kind === 'cluster'
      ? createCluster({ rootNodes: config.nodes.map((socket) => ({ socket })) })
      : createSentinel({ name: config.name, sentinelRootNodes: config.sentinels });
  client.on('error', () => undefined);
  await client.connect();
  return client;
}

/** For a `url`, the store uses node-redis only if ioredis is not installed. */
function hideIoredis(): void {
  const hook = `export function resolve(name, context, next) {
    if (name !== 'ioredis') return next(name, context);
    throw Object.assign(new Error("Cannot find package 'ioredis'"), { code: 'ERR_MODULE_NOT_FOUND' });
  }`;
  register(`data:text/javascript,${encodeURIComponent(hook)}`);
}
