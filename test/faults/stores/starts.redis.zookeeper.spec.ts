// The short form of the starts in `npm run test:failover`.
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, expect, jest, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { createCluster, createSentinel } from 'redis';
import { redisStore, type RedisStoreOptions } from '../../../lib/stores/redis/store/index.js';
import { RedisCluster, type Address } from '../../../tools/servers/redis/redis-cluster.js';
import { ZookeeperCluster } from '../../../tools/servers/zookeeper-cluster.js';
import { SAMPLE_TIMING } from '../../../tools/servers/zookeeper-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { RedisSentinelBackend } from '../../support/stores/redis/redis-sentinel-backend.js';
import { take } from '../../support/stores/requests.js';
import { until } from '../../support/time.js';
import { SENTINEL_CLIENT_OPTIONS } from '../stock/deployments.js';
import { startWithFrozenMembers } from '../stock/starts.js';

const cleanUps = useCleanUps();
afterEach(() => void jest.restoreAllMocks());

/** Starts a server that accepts connections and never replies, as a frozen one does. */
async function silentServer(): Promise<Address & { readonly sockets: readonly Socket[] }> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.resume().on('error', () => undefined));
    cleanUps.push(() => socket.destroy());
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  cleanUps.push(() => void server.close());
  return { host: '127.0.0.1', port: (server.address() as AddressInfo).port, sockets };
}

async function expectStart(options: RedisStoreOptions): Promise<void> {
  const store = redisStore({ commandTimeout: '10s', ...options });
  cleanUps.push(() => store.close());
  await store.open();
  expect(await (await take(store, 'key')).release()).toBe(true);
}

test('with the sample configuration and no store option, instances start at the first attempt while a ZooKeeper follower is frozen', async () => {
  const cluster = await ZookeeperCluster.start({ config: SAMPLE_TIMING });
  cleanUps.push(() => cluster.stop());
  const leader = await cluster.leader();
  const [starts] = await startWithFrozenMembers(
    {
      stores: [{ kind: 'zookeeper', urls: cluster.members.map(({ url }) => url) }],
      members: cluster.members.filter((member) => member !== leader),
      isWhole: () => cluster.isWhole(),
    },
    0,
  );
  expect(starts).toMatchObject({ count: 24, failures: [] });
}, 180_000);

test('a node-redis cluster starts although the first node that it asks is silent', async () => {
  const cluster = await RedisCluster.start();
  cleanUps.push(() => cluster.stop());
  const silent = await silentServer();
  const rootNodes = [silent, cluster.nodes[0]!].map(({ host, port }) => ({ url: `redis://${host}:${port}` }));
  // The client picks its first node at random.
  jest.spyOn(Math, 'random').mockReturnValue(0);
  await expectStart({ client: createCluster({ rootNodes }), connectTimeout: '9s' });
  // An abandoned connection would keep the process alive.
  await until(() => silent.sockets[0]!.destroyed);
});

test.each(['ioredis', 'node-redis'])('%s starts although the first sentinel is silent', async (library) => {
  const backend = await RedisSentinelBackend.start();
  cleanUps.push(() => backend.stop());
  const { host, port } = await silentServer();
  const [name, sentinels] = [backend.set.name, [{ host, port }, ...backend.set.sentinels]];
  if (library === 'node-redis') {
    const settings = { name, sentinelRootNodes: sentinels, sentinelClientOptions: SENTINEL_CLIENT_OPTIONS };
    await expectStart({ client: createSentinel(settings), connectTimeout: '9s' });
    return;
  }
  // The application's own client waits for that sentinel without a limit.
  const client = new Redis({ name, sentinels }).on('error', () => undefined);
  cleanUps.push(() => client.disconnect());
  await expectStart({ client });
  expect(client.status).toBe('connecting');
});
