import { afterAll, expect, test } from '@jest/globals';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { clusterClients } from '../../support/stores/redis/redis-cluster-clients.js';
import { RedisClusterBackend } from '../../support/stores/redis/redis-cluster-backend.js';
import { clusterConformance } from '../../support/stores/redis/redis-topology-conformance.js';

const backend = await RedisClusterBackend.start();
afterAll(() => backend.stop());

clusterConformance(backend, ['ioredis']);

// That version does not report readiness.
test('a node-redis 5 cluster client is refused when the store is created', async () => {
  const { client, close } = await clusterClients.redis5({ nodes: backend.cluster.nodes });
  try {
    expect(() => redisStore({ client })).toThrow(/client is .*cluster.*createCluster\(\)` of redis 6/);
  } finally {
    close();
  }
});
