import { afterAll } from '@jest/globals';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { recordConformance } from '../../../lib/testing/index.js';
import type { TestClient } from '../../support/stores/redis/redis-clients.js';
import { RedisClusterBackend } from '../../support/stores/redis/redis-cluster-backend.js';
import { clusterClients, type TestClusterClient } from '../../support/stores/redis/redis-cluster-clients.js';
import { connectBySentinel, RedisSentinelBackend } from '../../support/stores/redis/redis-sentinel-backend.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const [cluster, sentinel] = await Promise.all([RedisClusterBackend.start(), RedisSentinelBackend.start()]);
const clients: (TestClusterClient | TestClient)[] = [];
afterAll(async () => {
  for (const client of clients) client.close();
  await Promise.all([cluster.stop(), sentinel.stop()]);
});

for (const family of ['ioredis6', 'redis6'] as const) {
  const settings = family === 'ioredis6' ? { keyPrefix: 'app:' } : {};
  const inCluster = await clusterClients[family]({ nodes: cluster.cluster.nodes, ...settings });
  const bySentinel = await connectBySentinel(family, sentinel.set, settings);
  clients.push(inCluster, bySentinel);
  const prefix = `records-${family}`;
  recordConformance(`cluster, ${family}`, {
    createStore: () => redisRecords({ client: inCluster.client, prefix, ...TIMEOUTS }),
  });
  recordConformance(`sentinel, ${family}`, {
    createStore: () => redisRecords({ client: bySentinel.client, prefix, ...TIMEOUTS }),
  });
}
