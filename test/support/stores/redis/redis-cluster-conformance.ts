import { afterEach, describe } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeConformance } from '../../../../lib/testing/index.js';
import type { RedisClusterBackend } from './redis-cluster-backend.js';
import { clusterClients, type ClusterFamily, type TestClusterClient } from './redis-cluster-clients.js';
import type { Address } from '../../../../tools/servers/redis/redis-cluster.js';
import { ALL_MAPPED } from './redis-settings.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../refused.js';

interface Variant {
  readonly family: ClusterFamily;
  readonly keyPrefix?: string;
  readonly options?: object;
}

const VARIANTS = {
  ioredis: { family: 'ioredis6' },
  // With the client's keyPrefix, each lock must still share a slot with its queue and its counter.
  ioredis5: { family: 'ioredis5', keyPrefix: 'app:' },
  redis: { family: 'redis6', options: ALL_MAPPED },
} satisfies Record<string, Variant>;

/** Defines the conformance tests of the named clients. */
export function clusterConformance(backend: RedisClusterBackend, names: readonly (keyof typeof VARIANTS)[]): void {
  for (const name of names) describe(name, () => defineVariant(backend, name, VARIANTS[name]));
}

function defineVariant(backend: RedisClusterBackend, name: string, { family, keyPrefix, options }: Variant): void {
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
}
