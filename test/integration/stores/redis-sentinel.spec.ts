import { afterAll, afterEach, describe } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import type { TestClient } from '../../support/stores/redis/redis-clients.js';
import {
  connectBySentinel,
  RedisSentinelBackend,
  type SentinelSet,
} from '../../support/stores/redis/redis-sentinel-backend.js';
import { ALL_MAPPED } from '../../support/stores/redis/redis-settings.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../../support/stores/refused.js';
import { REDIS_GUARANTEES } from '../../support/stores/redis/redis-guarantees.js';

interface Variant {
  readonly family: string;
  readonly keyPrefix?: string;
  readonly options?: object;
}

const variants: Record<string, Variant> = {
  ioredis: { family: 'ioredis6' },
  // With the client's keyPrefix, each lock must still map to a single Redis key.
  ioredis5: { family: 'ioredis5', keyPrefix: 'app:' },
  redis: { family: 'redis6', options: ALL_MAPPED },
};

const backend = await RedisSentinelBackend.start();
afterAll(() => backend.stop());

describe.each(Object.entries(variants))('%s', (name, { family, keyPrefix, options }) => {
  const clients: TestClient[] = [];
  // Otherwise, each of them would reconnect at every fault.
  afterEach(() => clients.splice(0).forEach((client) => client.close()));

  async function createStore(timeout: number, set: SentinelSet = backend.set): Promise<LockStore> {
    const connected = await connectBySentinel(family, set, {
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
    groups: 'store',
    clientSettings: 'not applicable: a reply is read as that of a single server, with which this is tried',
    createStore,
    createRefused: () => createStore(REFUSED_TIMEOUT_MS, { name: 'main', sentinels: [REFUSED] }),
    modes: ['exclusive', 'shared', 'permits'],
    guarantees: REDIS_GUARANTEES,
    hooks: backend.hooks(),
  });
});
