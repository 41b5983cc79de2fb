import { afterAll } from '@jest/globals';
import { etcdStore } from '../../../lib/stores/etcd/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { EtcdBackend } from '../../support/servers/etcd-backend.js';
import { REFUSED } from '../../support/servers/refused.js';
import { conformanceGroups } from '../../support/variants.js';

const backend = await EtcdBackend.start();
afterAll(() => backend.stop());

storeConformance('etcd', {
  ...conformanceGroups(),
  createStore: () =>
    etcdStore({ hosts: backend.url, prefix: 'conformance', commandTimeout: '1s', connectTimeout: '2s' }),
  clientSettings: 'not applicable: etcd3 has no option that changes the form of an answer',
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
  // A lease of etcd lasts for a second at the least, and that only with elections of half a second.
  sessionTime: 1_000,
});
