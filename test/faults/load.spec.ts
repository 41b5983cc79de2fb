// The short load profile of the fault suite. `npm run test:faults -- --load` runs every nemesis, for longer and at a
// higher rate.
import { expect, test } from '@jest/globals';
import { join } from 'node:path';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { say } from '../support/workers/say.js';
import { runLoad } from './suite/load.js';
import { LOAD_TABLE, RESULTS_FOLDER } from './suite/results.js';
import { NETWORKED_TARGETS } from './suite/targets.js';

/**
 * Other specs share the CPU, so the rate is low and the time to recover is generous. A fault outlasts two request
 * timeouts.
 */
const OPTIONS = { seed: 1, seconds: 5, rate: 10, maxRecoveryMs: 20_000 };
/** A gRPC request takes several times the CPU of the other clients' requests. */
const ETCD_RATE = 3;

const PROFILE: Record<string, string[]> = {
  'redis-ioredis': ['stall'],
  'redis-node-redis': ['partition'],
  'redis-sentinel': ['stall'],
  'redis-cluster': ['stall'],
  redlock: ['stall'],
  postgres: ['block-table', 'block-row'],
  mysql: ['block-table', 'block-row'],
  mongodb: ['fsync-lock'],
  'mongodb-replica-set': ['stall-secondaries'],
  etcd: ['partition'],
  zookeeper: ['partition'],
};

test('the profile covers every networked target', () => {
  expect(Object.keys(PROFILE)).toEqual(NETWORKED_TARGETS.map(({ name }) => name));
});

test.each(NETWORKED_TARGETS.filter(({ server }) => hasServer(server)))(
  '$name stays within its limits on the server, and recovers',
  async (target) => {
    const folder = join(RESULTS_FOLDER, 'load-profile', target.name);
    const rate = target.server === 'etcd' ? ETCD_RATE : OPTIONS.rate;
    const result = await runLoad(target, { ...OPTIONS, rate, nemeses: PROFILE[target.name], folder });
    say(LOAD_TABLE.row(result));
    expect(result.violations).toEqual([]);
  },
  300_000,
);
