import type { RecordStore } from '../../../lib/idempotency/index.js';
import type { LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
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
  | {
      readonly kind: 'sentinel';
      readonly name: string;
      readonly sentinels: Address[];
      readonly library: RedisLibrary;
      /** Only for node-redis. */
      readonly sentinelClientOptions?: object;
    }
  | { readonly kind: 'cluster'; readonly nodes: Address[]; readonly library: RedisLibrary }
  | { readonly kind: 'redlock'; readonly urls: readonly string[]; readonly library?: RedisLibrary }
  | { readonly kind: 'etcd' | 'zookeeper'; readonly urls: readonly string[] }
  | { readonly kind: 'postgres' | 'mysql' | 'mongodb'; readonly url: string }
  | { readonly kind: 'sqlite'; readonly filename: string };

/**
 * Creates a store with its default options.
 * @param shortSessions makes sessions time out about as soon as a lease of one second
 */
export async function createStore(config: StoreConfig, shortSessions = true): Promise<LockStore> {
  switch (config.kind) {
    case 'redis':
    case 'sentinel':
    case 'cluster':
      return redisStore(await redisSource(config));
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
    case 'mongodb':
      return mongodbStore({ url: config.url });
    case 'etcd':
      // Debian's version is refused otherwise.
      return etcdStore({ hosts: config.urls, allowDataLoss: true });
    case 'zookeeper':
      return zookeeperStore({
        connectionString: config.urls.join(','),
        allowDataLoss: true, // for jobs
        ...(shortSessions && { sessionTimeout: '2s', tickTime: '500ms' }),
      });
    case 'sqlite':
      return sqliteStore({ filename: config.filename });
  }
}

/** Creates the store for idempotency records on the same server. */
export async function createRecords(config: StoreConfig): Promise<RecordStore | undefined> {
  switch (config.kind) {
    case 'redis':
    case 'sentinel':
    case 'cluster':
      return redisRecords({ ...(await redisSource(config)), allowDataLoss: true });
    case 'postgres':
      return postgresRecords({ connection: config.url });
    case 'mysql':
      return mysqlRecords({ connection: config.url });
    case 'mongodb':
      return mongodbRecords({ url: config.url });
    default:
      return undefined;
  }
}

/** The clients that stores have been given. A store does not need its client once it is open. */
const clients = new Set<{ disconnect(): unknown } | { destroy(): unknown }>();

/** Closes the clients that stores have been given, which would otherwise reconnect for good. */
export function closeClients(): void {
  // node-redis throws or rejects if the client is closed already.
  void Promise.allSettled(
    [...clients].map(async (client) => ('destroy' in client ? client.destroy() : client.disconnect())),
  );
  clients.clear();
}

type Topology = Extract<StoreConfig, { kind: 'sentinel' | 'cluster' }>;

async function ioredis(config: Topology) {
  const { Cluster, Redis } = await import('ioredis');
  const client =
    config.kind === 'cluster'
      ? new Cluster(config.nodes)
      : new Redis({ name: config.name, sentinels: config.sentinels });
  client.on('error', () => undefined);
  clients.add(client);
  return client;
}

async function nodeRedis(config: Topology) {
  const { createCluster, createSentinel } = await import('redis');
  const client =
    config.kind === 'cluster'
      ? createCluster({ rootNodes: config.nodes.map((socket) => ({ socket })) })
      : createSentinel({
          name: config.name,
          sentinelRootNodes: config.sentinels,
          sentinelClientOptions: config.sentinelClientOptions ?? {},
        });
  client.on('error', () => undefined);
  clients.add(client);
  // With a frozen member, it may never connect.
  client.connect().catch(() => undefined);
  return client;
}

async function redisSource(config: Topology | Extract<StoreConfig, { kind: 'redis' }>) {
  if (config.kind !== 'redis') return { client: await (config.library === 'ioredis' ? ioredis : nodeRedis)(config) };
  const { url, library } = config;
  return library ? { client: await redisClient(url, library) } : { url };
}

/** Creates a client with default options. It connects in the background, because its server may be down. */
async function redisClient(url: string, library: RedisLibrary): Promise<RedisClient> {
  const client: RedisClient =
    library === 'ioredis'
      ? new (await import('ioredis')).Redis(url, { lazyConnect: true })
      : (await import('redis')).createClient({ url });
  client.on('error', () => undefined);
  clients.add(client);
  client.connect().catch(() => undefined);
  return client;
}
