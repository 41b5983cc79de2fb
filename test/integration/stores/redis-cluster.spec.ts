import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { RedisClusterBackend } from '../../support/stores/redis/redis-cluster-backend.js';
import {
  clusterClients,
  type ClusterFamily,
  type TestClusterClient,
} from '../../support/stores/redis/redis-cluster-clients.js';
import type { Address } from '../../../tools/servers/redis/redis-cluster.js';
import { ALL_MAPPED } from '../../support/stores/redis/redis-settings.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../../support/stores/refused.js';

interface Variant {
  readonly family: ClusterFamily;
  readonly keyPrefix?: string;
  readonly options?: object;
}

const variants: Record<string, Variant> = {
  ioredis: { family: 'ioredis6' },
  // With the client's keyPrefix, each lock must still share a slot with its queue and its counter.
  ioredis5: { family: 'ioredis5', keyPrefix: 'app:' },
  redis: { family: 'redis6', options: ALL_MAPPED },
};

const backend = await RedisClusterBackend.start();
afterAll(() => backend.stop());

describe.each(Object.entries(variants))('%s', (name, { family, keyPrefix, options }) => {
  const clients: TestClusterClient[] = [];
  // Otherwise, each of them would reconnect at every fault.
  afterEach(() => clients.splice(0).forEach((client) => client.close()));

  async function createStore(timeout: number, nodes: readonly Address[] = backend.cluster.nodes): Promise<LockStore> {
    const connect = clusterClients[family];
    const connected = await connect({
      nodes,
      ...(keyPrefix === undefined ? {} : { keyPrefix }),
      ...(options === undefined ? {} : { options }),
    });
    clients.push(connected);
    return redisStore({
      client: connected.client,
      prefix: `conformance-${name}`,
      commandTimeout: timeout,
      reservationTtl: '3s',
    });
  }

  storeConformance('redis', {
    groups: name === 'ioredis' ? 'all' : 'store',
    clientSettings: 'not applicable: a reply is read as that of a single server, with which this is tried',
    createStore,
    createRefused: () => createStore(REFUSED_TIMEOUT_MS, [REFUSED]),
    modes: ['exclusive', 'shared', 'permits'],
    guarantees: {
      ownership: true,
      fencing: 'per-key',
      survivesFailover: false,
      fifo: true,
      reach: 'network',
      expiry: 'lease',
      wakeUp: 'push',
    },
    hooks: backend.hooks(),
  });
});

// That version does not report readiness.
test('a node-redis 5 cluster client is refused when the store is created', async () => {
  const { client, close } = await clusterClients.redis5({ nodes: backend.cluster.nodes });
  try {
    expect(() => redisStore({ client })).toThrow(/client is .*cluster.*createCluster\(\)` of redis 6/);
  } finally {
    close();
  }
});
