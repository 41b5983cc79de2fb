import { expect, test } from '@jest/globals';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { take } from '../../support/stores/requests.js';
import { connectedClient, ZookeeperBackend } from '../../support/stores/zookeeper-backend.js';
import { TICK_TIME } from '../../../tools/servers/zookeeper-server.js';
import { until } from '../../support/time.js';
import { faultDuration } from '../../support/workers/seeded-random.js';

const MIN_KEYS = 6_000;
const DURATION = faultDuration(0);
const ROOT = '/leaks';

interface Watching {
  readonly watcherManager: {
    readonly dataWatchers: object;
    readonly existenceWatchers: object;
    readonly childWatchers: object;
  };
}

test(
  'nothing is left behind of thousands of keys: the tree shrinks back, and no watch, entry or listener stays',
  async () => {
    const backend = await ZookeeperBackend.start({
      // Empty containers go at once, however many there are.
      properties: ['-Dznode.container.checkIntervalMs=500', '-Dznode.container.maxPerMinute=10000000'],
      config: ['enforceQuota=true'],
    });
    const own = await connectedClient(backend.directUrl);
    const operator = await connectedClient(backend.directUrl);
    const store = zookeeperStore({ client: own, root: ROOT, tickTime: TICK_TIME, commandTimeout: '10s' });
    const nodes = () =>
      new Promise<number>((resolve) => {
        operator.getChildren(ROOT, undefined, (error, names) => resolve(error ? 0 : names.length));
      });
    try {
      await store.open();
      let next = 0;
      let most = 0;
      const end = performance.now() + DURATION;
      const work = async (): Promise<void> => {
        while (next < MIN_KEYS || performance.now() < end) {
          const hold = await take(store, `dynamic:${(next += 1)}`);
          await hold.release();
          if (next % 1_000 < 5) most = Math.max(most, await nodes());
        }
      };
      await Promise.all(Array.from({ length: 50 }, work));
      expect(most).toBeLessThan(2_500);
      await until(async () => (await nodes()) === 0, 20_000);
      const { watcherManager } = (own as unknown as { connectionManager: Watching }).connectionManager;
      const { dataWatchers, existenceWatchers, childWatchers } = watcherManager;
      expect([dataWatchers, existenceWatchers, childWatchers].map((watchers) => Object.keys(watchers).length)).toEqual([
        0, 0, 0,
      ]);
      await take(store, 'dynamic:1');
    } finally {
      await store.close();
      own.close();
      operator.close();
      await backend.stop();
    }
  },
  DURATION + 120_000,
);
