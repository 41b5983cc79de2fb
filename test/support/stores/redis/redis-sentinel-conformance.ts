import { afterEach, describe } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeConformance } from '../../../../lib/testing/index.js';
import type { TestClient } from './redis-clients.js';
import { connectBySentinel, type RedisSentinelBackend, type SentinelSet } from './redis-sentinel-backend.js';
import { ALL_MAPPED } from './redis-settings.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../refused.js';
import { REDIS_GUARANTEES } from './redis-guarantees.js';

interface Variant {
  readonly family: string;
  readonly keyPrefix?: string;
  readonly options?: object;
}

const VARIANTS = {
  ioredis: { family: 'ioredis6' },
  // With the client's keyPrefix, each lock must still map to a single Redis key.
  ioredis5: { family: 'ioredis5', keyPrefix: 'app:' },
  redis: { family: 'redis6', options: ALL_MAPPED },
} satisfies Record<string, Variant>;

/** Defines the conformance tests of the named clients. */
export function sentinelConformance(backend: RedisSentinelBackend, names: readonly (keyof typeof VARIANTS)[]): void {
  for (const name of names) describe(name, () => defineVariant(backend, name, VARIANTS[name]));
}

function defineVariant(backend: RedisSentinelBackend, name: string, { family, keyPrefix, options }: Variant): void {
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
}
