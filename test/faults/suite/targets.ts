import { execFileSync } from 'node:child_process';
import { binary } from '../../../tools/servers/binaries.mjs';
import { EtcdCluster } from '../../../tools/servers/etcd-cluster.js';
import { FAST_ELECTIONS, MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { RedisCluster } from '../../../tools/servers/redis/redis-cluster.js';
import { ask } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisSentinel } from '../../../tools/servers/redis/redis-sentinel.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ReplicatedRedis } from '../../../tools/servers/redis/replicated-redis.js';
import { ReplicatedMysql } from '../../../tools/servers/replicated-mysql.js';
import { ReplicatedPostgres } from '../../../tools/servers/replicated-postgres.js';
import type { ReplicatedServer } from '../../../tools/servers/replicated-server.js';
import { startAll } from '../../../tools/servers/server-process.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { ZookeeperCluster } from '../../../tools/servers/zookeeper-cluster.js';
import { until } from '../../support/time.js';
import type { SeededRandom } from '../../support/workers/seeded-random.js';
import {
  etcdGauges,
  mongodbConnections,
  mysqlSessions,
  postgresSessions,
  redisConnections,
  zookeeperGauges,
  type Gauge,
} from './gauges.js';
import type { Effect } from './history.js';
import { networkNemeses, outage, pauseServer, replicationNemeses, restartServer, type Nemesis } from './nemeses.js';
import { fsyncLock, mysqlBlocks, partition, postgresBlocks, stall, type Outage } from './outages.js';
import type { RedisLibrary, StoreConfig } from './stores.js';

/** The running servers of a store. */
export interface Deployment {
  /** One for each worker. */
  readonly stores: readonly StoreConfig[];
  /** The faults of the servers and the network. */
  readonly nemeses: readonly Nemesis[];
  /** Only for a networked store. */
  readonly load?: Load;
  stop(): unknown;
}

/** What the load profile needs of a deployment. */
interface Load {
  /** The proxies between the workers and the servers. */
  readonly proxies: readonly TcpProxy[];
  readonly outages: readonly Outage[];
  readonly gauges: readonly Gauge[];
}

export interface Target {
  readonly name: string;
  /** The argument for `hasServer()`. */
  readonly server: string;
  deploy(): Promise<Deployment>;
}

const WORKERS = 3;
/** The clients of the workers on Sentinel and Cluster. */
const LIBRARIES: readonly RedisLibrary[] = ['ioredis', 'node-redis', 'ioredis'];

export const TARGETS: readonly Target[] = [
  { name: 'redis-ioredis', server: 'redis', deploy: () => redis('ioredis') },
  { name: 'redis-node-redis', server: 'redis', deploy: () => redis('node-redis') },
  { name: 'redis-sentinel', server: 'redis', deploy: sentinel },
  { name: 'redis-cluster', server: 'redis', deploy: cluster },
  { name: 'redlock', server: 'redlock', deploy: redlock },
  { name: 'postgres', server: 'postgres', deploy: postgres },
  { name: 'mysql', server: 'mysql', deploy: mysql },
  { name: 'mongodb', server: 'mongodb', deploy: mongodb },
  { name: 'mongodb-replica-set', server: 'mongodb', deploy: mongodbReplicaSet },
  { name: 'etcd', server: 'etcd', deploy: etcd },
  { name: 'zookeeper', server: 'zookeeper', deploy: zookeeper },
  { name: 'sqlite', server: 'sqlite', deploy: sqlite },
];

export const NETWORKED_TARGETS = TARGETS.filter(({ server }) => server !== 'sqlite');

/** Gives each worker its own proxies to the servers, so that a network fault can hit one worker or all of them. */
async function behindProxies(
  ports: readonly number[],
  store: (addresses: string[]) => StoreConfig,
  servers: Pick<Deployment, 'nemeses' | 'stop'> & { readonly load: (links: TcpProxy[][]) => Omit<Load, 'proxies'> },
): Promise<Deployment> {
  const links = await Promise.all(
    Array.from({ length: WORKERS }, () => Promise.all(ports.map((port) => TcpProxy.start(port)))),
  );
  const load = servers.load(links);
  return {
    stores: links.map((proxies) => store(proxies.map(({ port }) => `127.0.0.1:${port}`))),
    nemeses: [...servers.nemeses, ...networkNemeses((random) => random.pick([...links, links.flat(), links.flat()]))],
    load: { ...load, proxies: links.flat(), outages: [...load.outages, partition(links.flat())] },
    async stop() {
      await Promise.all(links.flat().map((proxy) => proxy.stop()));
      await servers.stop();
    },
  };
}

function replicated(
  servers: ReplicatedServer,
  store: (url: string) => StoreConfig,
  { restart, ...load }: Omit<Load, 'proxies'> & { readonly restart?: Effect },
) {
  const { port } = servers.proxy;
  return behindProxies([port], ([address]) => store(servers.url.replace(`127.0.0.1:${port}`, address!)), {
    nemeses: replicationNemeses(servers, restart),
    load: () => ({ ...load, outages: [...load.outages, stall([servers.primary])] }),
    stop: () => servers.stop(),
  });
}

const clientList =
  ({ port }: TestServer) =>
  () =>
    ask(port, 'CLIENT', 'LIST');

async function redis(library: RedisLibrary): Promise<Deployment> {
  const servers = await ReplicatedRedis.start();
  return replicated(servers, (url) => ({ kind: 'redis', url, library }), {
    restart: 'data loss',
    outages: [],
    // The locks and the records each have the application's client, a connection for requests, one for notifications,
    // and one that is being replaced.
    gauges: [redisConnections([clientList(servers.primary)], 4 + 4)],
  });
}

async function postgres(): Promise<Deployment> {
  const servers = await ReplicatedPostgres.start();
  return replicated(servers, (url) => ({ kind: 'postgres', url }), {
    outages: postgresBlocks(servers.primary),
    // The locks and the records each have a pool.
    gauges: [postgresSessions(servers.primary, 11 + 11)],
  });
}

async function mysql(): Promise<Deployment> {
  const servers = await ReplicatedMysql.start();
  return replicated(servers, (url) => ({ kind: 'mysql', url }), {
    outages: mysqlBlocks(servers.primary),
    // The locks and the records each have a pool.
    gauges: [mysqlSessions(servers.primary, 11 + 11)],
  });
}

/**
 * Sentinel and Cluster announce one proxy for each node, which the other servers use as well.
 *
 * @param reconnect renews the connections between the servers, which would notice a half-open socket only after a
 *   minute
 */
function nodeNetworkNemeses(
  choose: (random: SeededRandom) => Promise<{ readonly proxy: TcpProxy }>,
  reconnect: () => Promise<unknown>,
): Nemesis[] {
  return networkNemeses(async (random) => [(await choose(random)).proxy]).map((nemesis) =>
    nemesis.name === 'half-open' ? { ...nemesis, run: (context) => nemesis.run(context).then(reconnect) } : nemesis,
  );
}

/**
 * On each node, for the locks and for the records: the application's client, and the store's connections for requests,
 * notifications and replacement.
 */
const TOPOLOGY_CONNECTIONS = 4 + 4;

const DROP_REPLICATION_LINK = ['CLIENT', 'KILL', 'TYPE', 'master'] as const;

async function sentinel(): Promise<Deployment> {
  const set = await RedisSentinel.start();
  const { name, sentinels } = set;
  return {
    stores: LIBRARIES.map((library) => ({ kind: 'sentinel', name, sentinels, library })),
    nemeses: [
      ...nodeNetworkNemeses(
        () => set.master(),
        async () => {
          for (const { server } of set.nodes) await ask(server.port, ...DROP_REPLICATION_LINK);
          for (const { port } of sentinels) await ask(port, 'SENTINEL', 'RESET', name);
        },
      ),
      pauseServer(async () => (await set.master()).server),
      restartServer(async () => (await set.master()).server, 'data loss'),
      {
        name: 'switchover',
        // The old master accepts writes until the sentinels reconfigure it.
        effect: 'data loss',
        async run() {
          await set.heal();
          await set.failover();
          await set.heal();
        },
      },
      {
        name: 'failover',
        effect: 'data loss',
        async run({ random }) {
          await set.heal();
          set.lag(Infinity);
          await outage(random);
          const old = await set.killMaster();
          set.lag(0);
          await set.promoted(old);
          await set.heal();
        },
      },
    ],
    load: {
      proxies: set.nodes.map(({ proxy }) => proxy),
      outages: [stall(set.nodes.map(({ server }) => server))],
      gauges: [
        redisConnections(
          set.nodes.map(({ server }) => clientList(server)),
          TOPOLOGY_CONNECTIONS,
        ),
      ],
    },
    stop: () => set.stop(),
  };
}

async function cluster(): Promise<Deployment> {
  const servers = await RedisCluster.start();
  const hotKey = (random: SeededRandom) => `{lock::${random.pick(['mutex', 'leader', 'counter'])}}`;
  const hotMaster = (random: SeededRandom) => servers.masterOf(hotKey(random));
  return {
    stores: LIBRARIES.map((library) => ({ kind: 'cluster', nodes: servers.nodes, library })),
    nemeses: [
      ...nodeNetworkNemeses(hotMaster, () =>
        Promise.all(servers.members.map((member) => member.send(...DROP_REPLICATION_LINK))),
      ),
      pauseServer(async (random) => (await hotMaster(random)).server),
      { name: 'flush-scripts', run: () => servers.onMasters('SCRIPT', 'FLUSH') },
      { name: 'switchover', run: ({ random }) => servers.failover(hotKey(random)) },
      {
        name: 'move-slot',
        async run({ random }) {
          const slot = servers.slotOf(hotKey(random));
          const source = await servers.masterOfSlot(slot);
          const others = (await servers.masters()).filter((master) => master !== source);
          await servers.startMoving(slot, random.pick(others), random.pick([0, 1, 2]));
          await outage(random);
          await servers.finishMoving(slot);
        },
      },
      {
        name: 'failover',
        effect: 'data loss',
        async run({ random }) {
          await servers.waitUntilHealthy();
          const master = await hotMaster(random);
          const replica = await servers.replicaOf(master);
          // With a wrong password, the replica cannot reconnect.
          await replica.send('CONFIG', 'SET', 'masterauth', 'wrong');
          await master.send('CLIENT', 'KILL', 'TYPE', 'replica');
          await outage(random);
          await master.kill();
          await replica.send('CLUSTER', 'FAILOVER', 'TAKEOVER');
          await replica.send('CONFIG', 'SET', 'masterauth', '');
          await servers.restart(master);
        },
      },
    ],
    load: {
      proxies: servers.members.map(({ proxy }) => proxy),
      outages: [stall(servers.members.map(({ server }) => server))],
      gauges: [
        redisConnections(
          servers.members.map((member) => () => member.send('CLIENT', 'LIST')),
          TOPOLOGY_CONNECTIONS,
        ),
      ],
    },
    stop: () => servers.stop(),
  };
}

async function redlock(): Promise<Deployment> {
  // Redlock requires that a node keeps its data over a restart.
  const nodes = await startAll(3, () => RedisServer.start({ persist: true }));
  return behindProxies(
    nodes.map(({ port }) => port),
    (addresses) => ({ kind: 'redlock', library: 'ioredis', urls: addresses.map((address) => `redis://${address}`) }),
    {
      nemeses: [pauseServer((random) => random.pick(nodes)), restartServer((random) => random.pick(nodes))],
      load: () => ({ outages: [stall(nodes)], gauges: [redisConnections(nodes.map(clientList), 4)] }),
      stop: () => Promise.all(nodes.map((node) => node.stop())),
    },
  );
}

/** The locks and the records each have a pool, and two connections that monitor the server. */
const MONGODB_CONNECTIONS = 2 * (20 + 2);

async function mongodb(): Promise<Deployment> {
  const server = await MongodbServer.start();
  return behindProxies([server.port], ([address]) => ({ kind: 'mongodb', url: `mongodb://${address}/locks` }), {
    nemeses: [pauseServer(() => server), restartServer(() => server)],
    load: () => ({
      outages: [stall([server]), fsyncLock(server)],
      gauges: [mongodbConnections([server], MONGODB_CONNECTIONS)],
    }),
    stop: () => server.stop(),
  });
}

/** The driver connects to the addresses that the members announce, so the workers have no proxies. */
async function mongodbReplicaSet(): Promise<Deployment> {
  const set = await MongodbReplicaSet.start(FAST_ELECTIONS);
  const primary = () => set.primary();
  const stallSecondaries: Outage = {
    name: 'stall-secondaries',
    begin: async () => stall(await set.secondaries()).begin(),
  };
  return {
    stores: Array.from({ length: WORKERS }, () => ({ kind: 'mongodb', url: set.url })),
    nemeses: [
      pauseServer(primary),
      restartServer((random) => random.pick(set.members)),
      { name: 'switchover', run: () => set.stepDown() },
      { ...restartServer(primary), name: 'failover' },
      {
        name: 'pause-secondaries',
        async run({ random }) {
          const resume = await stallSecondaries.begin();
          await outage(random);
          resume();
        },
      },
    ],
    load: { proxies: [], outages: [stallSecondaries], gauges: [mongodbConnections(set.members, MONGODB_CONNECTIONS)] },
    stop: () => set.stop(),
  };
}

async function etcd(): Promise<Deployment> {
  const servers = await EtcdCluster.start();
  const leader = () => servers.leader();
  const pauseEffect = staleLeaderRevokesLeases() ? 'server defect' : undefined;
  return behindProxies(
    servers.members.map(({ port }) => port),
    (addresses) => ({ kind: 'etcd', urls: addresses.map((address) => `http://${address}`) }),
    {
      nemeses: [
        pauseServer(leader, pauseEffect),
        restartServer((random) => random.pick(servers.members)),
        { ...restartServer(leader), name: 'failover' },
        {
          name: 'pause-followers',
          async run({ random }) {
            const current = await leader();
            const followers = servers.members.filter((member) => member !== current);
            await Promise.all(followers.map((follower) => follower.pause()));
            await outage(random);
            for (const follower of followers) follower.resume();
          },
        },
      ],
      load: (links) => ({ outages: [stall(servers.members, pauseEffect)], gauges: etcdGauges(servers.members, links) }),
      stop: () => servers.stop(),
    },
  );
}

/** @see https://github.com/etcd-io/etcd/issues/15247 */
function staleLeaderRevokesLeases(): boolean {
  const output = execFileSync(binary('etcd'), ['--version'], { encoding: 'utf8' });
  const [, minor, patch] = /Version: 3\.(\d+)\.(\d+)/.exec(output) ?? [];
  return (minor === '4' && Number(patch) < 31) || (minor === '5' && Number(patch) < 13);
}

async function zookeeper(): Promise<Deployment> {
  const servers = await ZookeeperCluster.start();
  const leader = async () => {
    await servers.ready();
    return servers.leader();
  };
  return behindProxies(
    servers.members.map(({ port }) => port),
    (urls) => ({ kind: 'zookeeper', urls }),
    {
      nemeses: [
        pauseServer(leader),
        restartServer((random) => random.pick(servers.members)),
        { ...restartServer(leader), name: 'failover' },
      ],
      load: () => ({ outages: [stall(servers.members)], gauges: zookeeperGauges(servers.members) }),
      stop: () => servers.stop(),
    },
  );
}

async function sqlite(): Promise<Deployment> {
  const file = new SqliteBackend();
  const longTransaction: Nemesis = {
    name: 'long-transaction',
    async run({ random }) {
      let rollBack!: () => void;
      // Does not wait inside SQLite: a paused worker may have the file, and this event loop has to resume it.
      await until(() => {
        try {
          rollBack = file.block(0);
          return true;
        } catch (error) {
          if ((error as { code?: string }).code === 'SQLITE_BUSY') return false;
          throw error;
        }
      }, 60_000);
      await outage(random);
      rollBack();
    },
  };
  return {
    stores: Array.from({ length: WORKERS }, () => ({ kind: 'sqlite', filename: file.filename })),
    nemeses: [longTransaction],
    stop: () => file.stop(),
  };
}
