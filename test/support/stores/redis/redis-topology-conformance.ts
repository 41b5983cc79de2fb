import { afterEach, describe } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeConformance, type StoreConformance } from '../../../../lib/testing/index.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../refused.js';
import type { TestClient } from './redis-clients.js';
import type { RedisClusterBackend } from './redis-cluster-backend.js';
import { clusterClients, type ClusterFamily } from './redis-cluster-clients.js';
import { REDIS_GUARANTEES } from './redis-guarantees.js';
import { connectBySentinel, type RedisSentinelBackend } from './redis-sentinel-backend.js';
import { ALL_MAPPED } from './redis-settings.js';

type ClientName = 'ioredis' | 'ioredis5' | 'redis';

interface Client {
  readonly family: ClusterFamily;
  readonly settings: { readonly keyPrefix?: string; readonly options?: object };
}

const CLIENTS: Record<ClientName, Client> = {
  ioredis: { family: 'ioredis6', settings: {} },
  // With the client's keyPrefix, each lock must still map to a single Redis key, in the slot of its queue and counter.
  ioredis5: { family: 'ioredis5', settings: { keyPrefix: 'app:' } },
  redis: { family: 'redis6', settings: { options: ALL_MAPPED } },
};

/** Defines the conformance tests of the named clients on a Redis Cluster. */
export function clusterConformance(backend: RedisClusterBackend, names: readonly ClientName[]): void {
  for (const name of names) {
    const { family, settings } = CLIENTS[name];
    describeClient(name, {
      groups: name === 'ioredis' ? 'all' : 'store',
      guarantees: { ...REDIS_GUARANTEES, fencing: 'per-key' },
      hooks: backend.hooks(),
      connect: () => clusterClients[family]({ nodes: backend.cluster.nodes, ...settings }),
      connectRefused: () => clusterClients[family]({ nodes: [REFUSED], ...settings }),
    });
  }
}

/** Defines the conformance tests of the named clients on Redis Sentinel. */
export function sentinelConformance(backend: RedisSentinelBackend, names: readonly ClientName[]): void {
  for (const name of names) {
    const { family, settings } = CLIENTS[name];
    describeClient(name, {
      groups: 'store',
      guarantees: REDIS_GUARANTEES,
      hooks: backend.hooks(),
      connect: () => connectBySentinel(family, backend.set, settings),
      connectRefused: () => connectBySentinel(family, { name: 'main', sentinels: [REFUSED] }, settings),
    });
  }
}

type Connected = Pick<TestClient, 'client' | 'close'>;

interface Topology extends Pick<StoreConformance, 'groups' | 'guarantees' | 'hooks'> {
  readonly connect: () => Promise<Connected>;
  /** Creates a client for an address that refuses connections. */
  readonly connectRefused: () => Promise<Connected>;
}

function describeClient(name: ClientName, { connect, connectRefused, ...conformance }: Topology): void {
  describe(name, () => {
    const clients: Connected[] = [];
    // Otherwise, each of them would reconnect at every fault.
    afterEach(() => clients.splice(0).forEach((client) => client.close()));

    function storeOn(connected: Connected, commandTimeout: number): LockStore {
      clients.push(connected);
      return redisStore({
        client: connected.client,
        prefix: `conformance-${name}`,
        commandTimeout,
        reservationTtl: '3s',
      });
    }

    storeConformance('redis', {
      ...conformance,
      clientSettings: 'not applicable: a reply is read as that of a single server, with which this is tried',
      createStore: async (timeout) => storeOn(await connect(), timeout),
      createRefused: async () => storeOn(await connectRefused(), REFUSED_TIMEOUT_MS),
      modes: ['exclusive', 'shared', 'permits'],
    });
  });
}
