import { afterAll, afterEach } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { storeConformance } from '../../../../lib/testing/index.js';
import { clientFamily, type TestClient } from './redis-clients.js';
import { redisSettings } from './redis-settings.js';
import { RedlockBackend } from './redlock-backend.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../refused.js';
import { markingSlowGroups } from '../../slow.js';

interface Variant {
  readonly nodes: number;
  /** The client families, assigned to the nodes in rotation. */
  readonly families: readonly string[];
  readonly prefix: string;
  readonly groups: 'all' | 'store';
}

/** Starts the nodes and defines the conformance tests of their quorum. */
export async function redlockConformance({ nodes, families, prefix, groups }: Variant): Promise<void> {
  const backend = await RedlockBackend.start(nodes);
  const clients: TestClient[] = [];
  afterAll(() => backend.stop());
  // Each of them would connect again at each fault.
  afterEach(() => clients.splice(0).forEach((client) => client.close()));

  async function createStore(timeout: number, shaped = false, urls = backend.urls): Promise<LockStore> {
    const connected = await Promise.all(
      urls.map((url, index) => {
        const family = families[index % families.length]!;
        const options = shaped ? Object.assign({}, ...Object.values(redisSettings(family))) : {};
        return clientFamily(family).connect({ url, options });
      }),
    );
    clients.push(...connected);
    return redlockStore({ clients: connected.map(({ client }) => client), prefix, nodeTimeout: timeout });
  }

  storeConformance(
    'redlock',
    {
      groups,
      lists: false,
      createStore,
      clientSettings: { 'all that change a reply': (timeout) => createStore(timeout, true) },
      createRefused: () =>
        createStore(
          REFUSED_TIMEOUT_MS,
          false,
          backend.urls.map((_url, node) => `redis://127.0.0.1:${REFUSED.port + node}`),
        ),
      guarantees: {
        ownership: true,
        fencing: 'none',
        survivesFailover: false,
        fifo: false,
        reach: 'network',
        expiry: 'lease',
        wakeUp: 'push',
      },
      hooks: backend.hooks(),
    },
    markingSlowGroups,
  );
}
