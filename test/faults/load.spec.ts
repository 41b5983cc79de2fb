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
/** For etcd and MongoDB, whose requests take several times the CPU of the others. */
const LOW_RATE = 3;

const PROFILE: Record<string, string[]> = {
  'redis-ioredis': ['stall'],
  'redis-node-redis': ['partition'],
  'redis-sentinel': ['stall'],
  'redis-cluster': ['stall'],
  redlock: ['stall'],
  postgres: ['block-table', 'block-row'],
  mysql: ['block-table', 'block-row'],
  mongodb: ['fsync-lock'],
  etcd: ['partition'],
  zookeeper: ['partition'],
};

/**
 * Beside other specs, a majority write of three MongoDB members can take longer than the calls wait, even without a
 * fault. Run that target with `npm run test:faults -- --load`.
 */
const targets = NETWORKED_TARGETS.filter(({ name }) => name !== 'mongodb-replica-set');

test('the profile covers every target', () => {
  expect(Object.keys(PROFILE)).toEqual(targets.map(({ name }) => name));
});

test.each(targets.filter(({ server }) => hasServer(server)))(
  '$name stays within its limits on the server, and recovers',
  async (target) => {
    const folder = join(RESULTS_FOLDER, 'load-profile', target.name);
    const rate = ['etcd', 'mongodb'].includes(target.server) ? LOW_RATE : OPTIONS.rate;
    const result = await runLoad(target, { ...OPTIONS, rate, nemeses: PROFILE[target.name], folder });
    say(LOAD_TABLE.row(result));
    expect(result.violations).toEqual([]);
  },
  300_000,
);
