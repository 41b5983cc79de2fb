// Servers with the timing that they ship with. Those of the other tests are tuned to fail over quickly.
import { setTimeout as sleep } from 'node:timers/promises';
import { EtcdCluster } from '../../../tools/servers/etcd-cluster.js';
import { MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import { RedisCluster } from '../../../tools/servers/redis/redis-cluster.js';
import { ask, eventually } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisSentinelProcess } from '../../../tools/servers/redis/redis-sentinel-process.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ReplicatedRedis } from '../../../tools/servers/redis/replicated-redis.js';
import { ReplicatedMysql } from '../../../tools/servers/replicated-mysql.js';
import { ReplicatedPostgres } from '../../../tools/servers/replicated-postgres.js';
import type { ReplicatedServer } from '../../../tools/servers/replicated-server.js';
import { startAll } from '../../../tools/servers/server-process.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { ZookeeperCluster } from '../../../tools/servers/zookeeper-cluster.js';
import { SAMPLE_TIMING } from '../../../tools/servers/zookeeper-server.js';
import type { RedisLibrary, StoreConfig } from '../suite/stores.js';

export const FAULTS = ['kill', 'freeze'] as const;
export type Fault = (typeof FAULTS)[number];

/** A server that can be frozen. */
export type Member = Pick<TestServer, 'pause' | 'resume'>;

export interface Deployment {
  /** The clients use these in turn. */
  readonly stores: readonly StoreConfig[];
  /** The servers that a client may talk to. The deployment keeps working while one of them is frozen. */
  readonly members: readonly Member[];
  /** Whether all members have rejoined, so that another can be frozen. Default: they do so at once. */
  readonly isWhole?: () => boolean | Promise<boolean>;
  /** Whether the server that fails has a key. Default: it has all. */
  serves?(key: string): Promise<boolean>;
  /** Kills or freezes the primary or leader for good. */
  fail(fault: Fault): Promise<void>;
  stop(): Promise<unknown>;
}

export interface Target {
  readonly name: string;
  /** The argument for `hasServer()`. */
  readonly server: string;
  deploy(): Promise<Deployment>;
}

/** A primary behind one address does not fail over by itself. This is how long its operator takes. */
const PROMOTION_DELAY_MS = 10_000;
const LIBRARIES: readonly RedisLibrary[] = ['ioredis', 'node-redis'];
/** What the Redis page advises for node-redis, which otherwise waits without limit for a silent sentinel. */
export const SENTINEL_CLIENT_OPTIONS = { socket: { connectTimeout: 1_500, socketTimeout: 1_500 }, pingInterval: 500 };

export const TARGETS: readonly Target[] = [
  { name: 'redis-sentinel', server: 'redis', deploy: sentinel },
  { name: 'redis-cluster', server: 'redis', deploy: cluster },
  { name: 'redis-replica', server: 'redis', deploy: async () => replicated('redis', await ReplicatedRedis.start()) },
  { name: 'redlock', server: 'redlock', deploy: redlock },
  {
    name: 'postgres',
    server: 'postgres',
    deploy: async () => replicated('postgres', await ReplicatedPostgres.start()),
  },
  { name: 'mysql', server: 'mysql', deploy: async () => replicated('mysql', await ReplicatedMysql.start()) },
  { name: 'mongodb', server: 'mongodb', deploy: mongodb },
  { name: 'etcd', server: 'etcd', deploy: etcd },
  { name: 'zookeeper', server: 'zookeeper', deploy: zookeeper },
];

const cause = (fault: Fault, server: TestServer) => (fault === 'kill' ? server.kill() : server.pause());

async function sentinel(): Promise<Deployment> {
  const name = 'locks';
  const primary = await RedisServer.start();
  const replicas = await startAll(2, () =>
    RedisServer.start({ args: ['--replicaof', '127.0.0.1', String(primary.port)] }),
  );
  await eventually('the replicas to be online', async () =>
    /state=online[^]*state=online/.test(String(await ask(primary.port, 'INFO', 'replication'))),
  );
  const watchers = await startAll(3, () =>
    RedisSentinelProcess.start([`sentinel monitor ${name} 127.0.0.1 ${primary.port} 2`]),
  );
  for (const { port } of watchers) {
    await eventually('the sentinels to know the whole set', async () =>
      /slaves=2,sentinels=3/.test(String(await ask(port, 'INFO', 'sentinel'))),
    );
  }
  const sentinels = watchers.map(({ host, port }) => ({ host, port }));
  return {
    stores: LIBRARIES.map((library) => ({
      kind: 'sentinel',
      name,
      sentinels,
      library,
      sentinelClientOptions: SENTINEL_CLIENT_OPTIONS,
    })),
    members: [...watchers, ...replicas, primary],
    fail: (fault) => cause(fault, primary),
    stop: () => Promise.all([...watchers, primary, ...replicas].map((server) => server.stop())),
  };
}

async function cluster(): Promise<Deployment> {
  // Once it has formed, its `cluster-node-timeout` is Redis's default.
  const servers = await RedisCluster.start();
  const primary = await servers.masterOfSlot(0);
  return {
    stores: LIBRARIES.map((library) => ({ kind: 'cluster', nodes: servers.nodes, library })),
    members: servers.members.map(({ server }) => server),
    serves: async (key) => (await servers.masterOf(`{lock::${key}}`)) === primary,
    fail: (fault) => cause(fault, primary.server),
    stop: () => servers.stop(),
  };
}

function replicated(kind: 'redis' | 'postgres' | 'mysql', servers: ReplicatedServer): Deployment {
  const { url } = servers;
  const fail = async (fault: Fault): Promise<void> => {
    await cause(fault, servers.primary);
    await sleep(PROMOTION_DELAY_MS);
    // The promotion kills the old primary. The clients of a frozen one must not notice that.
    if (fault === 'freeze') servers.proxy.halfOpen();
    await servers.failover();
  };
  return {
    stores: kind === 'redis' ? LIBRARIES.map((library) => ({ kind, url, library })) : [{ kind, url }],
    // Clients know only the primary, which does not come back.
    members: [{ pause: () => fail('freeze'), resume: () => undefined }],
    fail,
    stop: () => servers.stop(),
  };
}

async function redlock(): Promise<Deployment> {
  const nodes = await startAll(3, () => RedisServer.start());
  return {
    stores: LIBRARIES.map((library) => ({ kind: 'redlock', urls: nodes.map(({ url }) => url), library })),
    members: nodes,
    fail: (fault) => cause(fault, nodes[0]!),
    stop: () => Promise.all(nodes.map((node) => node.stop())),
  };
}

async function mongodb(): Promise<Deployment> {
  const set = await MongodbReplicaSet.start();
  return {
    stores: [{ kind: 'mongodb', url: set.url }],
    members: set.members,
    fail: async (fault) => cause(fault, await set.primary()),
    stop: () => set.stop(),
  };
}

async function etcd(): Promise<Deployment> {
  // Restores etcd's defaults.
  const servers = await EtcdCluster.start({ args: ['--heartbeat-interval', '100', '--election-timeout', '1000'] });
  return {
    stores: [{ kind: 'etcd', urls: servers.urls }],
    members: servers.members,
    fail: async (fault) => cause(fault, await servers.leader()),
    stop: () => servers.stop(),
  };
}

async function zookeeper(): Promise<Deployment> {
  const servers = await ZookeeperCluster.start({ config: SAMPLE_TIMING });
  return {
    stores: [{ kind: 'zookeeper', urls: servers.members.map(({ url }) => url) }],
    members: servers.members,
    isWhole: () => servers.isWhole(),
    fail: async (fault) => cause(fault, await servers.leader()),
    stop: () => servers.stop(),
  };
}
