import { afterEach } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeConformance } from '../../../../lib/testing/index.js';
import type { RedisBackend } from './redis-backend.js';
import { clientFamily, type TestClient } from './redis-clients.js';
import { redisSettings } from './redis-settings.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../refused.js';
import { REDIS_GUARANTEES } from './redis-guarantees.js';
import { markingSlowGroups } from '../../slow.js';

interface Variant {
  readonly family: string;
  readonly keyPrefix?: string;
  readonly groups: 'all' | 'store';
}

/** Defines the conformance tests of one client library. */
export function redisConformance(backend: RedisBackend, { family, keyPrefix, groups }: Variant): void {
  const clients: TestClient[] = [];
  // Otherwise, each of them would reconnect at every fault.
  afterEach(() => clients.splice(0).forEach((client) => client.close()));

  async function createStore(timeout: number, options: object = {}, url = backend.url): Promise<LockStore> {
    const settings = { url, options, ...(keyPrefix === undefined ? {} : { keyPrefix }) };
    const connected = await clientFamily(family).connect(settings);
    clients.push(connected);
    return redisStore({
      client: connected.client,
      prefix: `conformance-${family}`,
      commandTimeout: timeout,
      reservationTtl: '3s',
    });
  }

  storeConformance(
    `redis with ${family}`,
    {
      groups,
      createStore,
      clientSettings: Object.fromEntries(
        Object.entries(redisSettings(family)).map(([setting, options]) => [
          setting,
          (timeout) => createStore(timeout, options),
        ]),
      ),
      createRefused: () => createStore(REFUSED_TIMEOUT_MS, {}, `redis://127.0.0.1:${REFUSED.port}`),
      modes: ['exclusive', 'shared', 'permits'],
      guarantees: REDIS_GUARANTEES,
      hooks: backend.hooks(),
    },
    markingSlowGroups,
  );
}
