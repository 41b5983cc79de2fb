import { afterAll } from '@jest/globals';
import { etcdStore } from '../../lib/stores/coordination/etcd/index.js';
import { storeConformance } from '../../lib/testing/index.js';
import { markingSlowGroups } from '../support/slow.js';
import { EtcdBackend } from '../support/stores/etcd-backend.js';
import { REFUSED } from '../support/stores/refused.js';

const backend = await EtcdBackend.start();
afterAll(() => backend.stop());

storeConformance(
  'etcd',
  {
    createStore: (timeout) =>
      etcdStore({ hosts: backend.url, prefix: 'conformance', commandTimeout: timeout, connectTimeout: 1.5 * timeout }),
    clientSettings: 'not applicable: etcd3 has no option that changes the form of a reply',
    guarantees: {
      ownership: true,
      fencing: 'per-key',
      survivesFailover: true,
      fifo: true,
      reach: 'network',
      expiry: 'session',
      wakeUp: 'push',
    },
    modes: ['exclusive', 'shared', 'permits'],
    createRefused: () => etcdStore({ hosts: `http://${REFUSED.host}:${REFUSED.port}` }),
    hooks: backend.hooks(),
  },
  markingSlowGroups,
);
