import type { RecordStore } from '../../../lib/idempotency/index.js';
import type { LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisClient } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import type { Address } from '../../../tools/servers/redis/redis-cluster.js';

export type RedisLibrary = 'ioredis' | 'node-redis';

/** Tells a worker process which store to create. With a `library`, the store is given a client. */
export type StoreConfig =
  | { readonly kind: 'redis'; readonly url: string; readonly library?: RedisLibrary }
  | { readonly kind: 'sentinel'; readonly name: string; readonly sentinels: Address[]; readonly library: RedisLibrary }
  | { readonly kind: 'cluster'; readonly nodes: Address[]; readonly library: RedisLibrary }
  | { readonly kind: 'redlock'; readonly urls: readonly string[]; readonly library?: RedisLibrary }
  | { readonly kind: 'etcd' | 'zookeeper'; readonly urls: readonly string[] }
  | { readonly kind: 'postgres' | 'mysql'; readonly url: string }
  | { readonly kind: 'sqlite'; readonly filename: string };

/**
 * Creates a store with its default options.
 * @param shortSessions makes sessions time out about as soon as a lease of one second
 */
export async function createStore(config: StoreConfig, shortSessions = true): Promise<LockStore> {
  switch (config.kind) {
    case 'redis':
      return redisStore(await redisSource(config));
    case 'sentinel':
    case 'cluster':
      return redisStore({ client: await (config.library === 'ioredis' ? ioredis(config) : nodeRedis(config)) });
    case 'redlock': {
      const { urls, library } = config;
      return redlockStore(
        library ? { clients: await Promise.all(urls.map((url) => redisClient(url, library))) } : { urls },
      );
    }
    case 'postgres':
      return postgresStore({ connection: config.url, keepAlive: shortSessions ? '1s' : undefined });
    case 'mysql':
      return mysqlStore({ connection: config.url });
    case 'etcd':
      return etcdStore({ hosts: config.urls });
    case 'zookeeper':
      return zookeeperStore({
        connectionString: config.urls.join(','),
        ...(shortSessions && { sessionTimeout: '2s', tickTime: '500ms' }),
      });
    case 'sqlite':
      return sqliteStore({ filename: config.filename });
  }
}

/** Creates the store for idempotency records on the same server. */
export async function createRecords(config: StoreConfig): Promise<RecordStore | undefined> {
  if (config.kind === 'redis') return redisRecords(await redisSource(config));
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
      : new Redis({ name: config.name, sentinels: config.sentinels });
  client.on('error', () => undefined);
  return client;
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

async function redisSource({ url, library }: Extract<StoreConfig, { kind: 'redis' }>) {
  return library ? { client: await redisClient(url, library) } : { url };
}

/** Creates a client with default options. It connects in the background, because its server may be down. */
async function redisClient(url: string, library: RedisLibrary): Promise<RedisClient> {
  const client: RedisClient =
    library === 'ioredis'
      ? new (await import('ioredis')).Redis(url, { lazyConnect: true })
      : (await import('redis')).createClient({ url });
  client.on('error', () => undefined);
  client.connect().catch(() => undefined);
  return client;
}
