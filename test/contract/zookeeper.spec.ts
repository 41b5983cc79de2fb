import { afterAll } from '@jest/globals';
import { zookeeperStore } from '../../lib/stores/coordination/zookeeper/index.js';
import { storeConformance } from '../../lib/testing/index.js';
import { markingSlowGroups } from '../support/slow.js';
import { REFUSED } from '../support/stores/refused.js';
import { ZookeeperBackend } from '../support/stores/zookeeper-backend.js';
import { TICK_TIME } from '../../tools/servers/zookeeper-server.js';

const backend = await ZookeeperBackend.start();
afterAll(() => backend.stop());

const SESSION = 12 * TICK_TIME;

storeConformance(
  'zookeeper',
  {
    createStore: (timeout) =>
      zookeeperStore({
        connectionString: backend.url,
        root: '/conformance/locks',
        sessionTimeout: SESSION,
        tickTime: TICK_TIME,
        commandTimeout: timeout,
      }),
    clientSettings: 'not applicable: node-zookeeper-client has no option that changes the form of a reply',
    guarantees: {
      ownership: true,
      fencing: 'per-key',
      survivesFailover: true,
      fifo: true,
      reach: 'network',
      expiry: 'session',
      wakeUp: 'push',
    },
    sessionTime: SESSION,
    modes: ['exclusive', 'shared', 'permits'],
    createRefused: () => zookeeperStore({ connectionString: `${REFUSED.host}:${REFUSED.port}` }),
    hooks: backend.hooks(),
  },
  markingSlowGroups,
);
