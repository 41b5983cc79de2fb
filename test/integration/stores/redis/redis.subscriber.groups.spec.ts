import { describe, it } from '@jest/globals';
import { redisStore, type RedisClient } from '../../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { clusterClients } from '../../../support/stores/redis/redis-cluster-clients.js';
import { RedisClusterNode } from '../../../../tools/servers/redis/redis-cluster-node.js';
import { NEVER, request, take } from '../../../support/stores/requests.js';
import { connectBySentinel } from '../../../support/stores/redis/redis-sentinel-backend.js';
import { RedisSentinel } from '../../../../tools/servers/redis/redis-sentinel.js';
import type { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { until } from '../../../support/time.js';

const cleanUps = useCleanUps();

interface Topology {
  readonly user: { readonly client: RedisClient; close(): void };
  /** The proxy of the node that serves all keys and channels. */
  readonly proxy: TcpProxy;
}

async function sentinel(family: string): Promise<Topology> {
  const set = await RedisSentinel.start();
  cleanUps.push(() => set.stop());
  return { user: await connectBySentinel(family, set), proxy: (await set.master()).proxy };
}

async function cluster(family: keyof typeof clusterClients): Promise<Topology> {
  const node = await RedisClusterNode.start(60_000);
  cleanUps.push(() => node.stop());
  await node.send('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
  await until(async () => (await node.info('cluster'))['cluster_state'] === 'ok');
  const { proxy } = node;
  return { user: await clusterClients[family]({ nodes: [{ host: '127.0.0.1', port: proxy.port }] }), proxy };
}

describe.each([
  ['node-redis behind Sentinel', () => sentinel('redis6')],
  ['node-redis in a cluster', () => cluster('redis6')],
  ['ioredis in a cluster', () => cluster('ioredis6')],
])('%s', (_, start) => {
  // A connection that has missed a failover is in this state: it is open, but nothing arrives on it.
  it('replaces a pub/sub connection that has gone deaf while requests still work', async () => {
    const { user, proxy } = await start();
    cleanUps.push(() => user.close());
    const store = redisStore({ client: user.client, commandTimeout: 1_500, pollInterval: 200 });
    cleanUps.push(() => store.close());
    const warnings: string[] = [];
    store.onWarning = (warning) => warnings.push(warning);
    await store.open();
    await take(store, 'key', { ttl: NEVER });

    proxy.mute((reply) => /subscribe\r\n|message\r\n/.test(reply.toString()) && reply.includes('lock:wake:'));
    store.acquire(request('key', { wait: true })).catch(() => undefined);
    await until(() => warnings.some((warning) => warning.includes('notifications arrive again')));
    // The next test message proves that the new connection works.
    await proxy.dropNextReply((reply) => reply.includes('message\r\n') && reply.includes('lock:wake:'));
  });
});
