import { afterAll, afterEach, beforeAll, describe } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { redlockStore } from '../../../lib/stores/redlock/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { clientFamily, type TestClient } from '../../support/servers/redis/redis-clients.js';
import { redisSettings } from '../../support/servers/redis/redis-settings.js';
import { RedlockBackend } from '../../support/servers/redis/redlock-backend.js';
import { REFUSED } from '../../support/servers/refused.js';
import { conformanceGroups, conformanceVariants } from '../../support/variants.js';

interface Variant {
  readonly nodes: number;
  /** One family for each node in turn: they may be mixed. */
  readonly families: readonly string[];
  readonly prefix: string;
}

const variants: Record<string, Variant> = {
  // Plain names, as the redlock package has them.
  '3': { nodes: 3, families: ['ioredis6'], prefix: '' },
  '5': { nodes: 5, families: ['redis6', 'ioredis6', 'ioredis5', 'redis5'], prefix: 'conformance' },
};

// Before the servers are started: a wrong name must leave nothing running.
describe.each(conformanceVariants('redlock', variants))('%s', (_, { nodes, families, prefix }) => {
  let backend: RedlockBackend;
  const clients: TestClient[] = [];
  beforeAll(async () => {
    backend = await RedlockBackend.start(nodes);
  });
  afterAll(() => backend.stop());
  // Each of them would connect again at each fault.
  afterEach(() => clients.splice(0).forEach((client) => client.close()));

  async function createStore(shaped = false, urls = backend.urls): Promise<LockStore> {
    const connected = await Promise.all(
      urls.map((url, index) => {
        const family = families[index % families.length]!;
        const options = shaped ? Object.assign({}, ...Object.values(redisSettings(family))) : {};
        return clientFamily(family).connect({ url, options });
      }),
    );
    clients.push(...connected);
    return redlockStore({ clients: connected.map(({ client }) => client), prefix });
  }

  storeConformance('redlock', {
    ...conformanceGroups(),
    createStore: () => createStore(),
    clientSettings: { 'all that change a reply': () => createStore(true) },
    createRefused: () =>
      createStore(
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
    hooks: {
      pauseServer: () => (backend.hooks().pauseServer as () => Promise<() => void>)(),
      refuseConnections: () => (backend.hooks().refuseConnections as () => Promise<() => void>)(),
      breakConnections: () => (backend.hooks().breakConnections as () => void)(),
      dropReplies: () => (backend.hooks().dropReplies as () => Promise<() => void>)(),
      loseData: () => (backend.hooks().loseData as () => Promise<void>)(),
    },
  });
});
