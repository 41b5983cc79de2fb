// The short profile of the fault suite. Redis holds its counters. `npm run test:faults` runs every nemesis, for as long
// as you like.
import { expect, test } from '@jest/globals';
import { join } from 'node:path';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { say } from '../support/workers/say.js';
import { RESULTS_FOLDER, TABLE } from './suite/results.js';
import { runTarget } from './suite/run.js';
import { TARGETS } from './suite/targets.js';

const SEED = 1;

/** Each nemesis runs once. */
const PROFILE: Record<string, string[]> = {
  'redis-ioredis': ['pause-client', 'lost-replies', 'failover'],
  'redis-node-redis': ['half-open', 'switchover'],
  'redis-sentinel': ['failover'],
  'redis-cluster': ['move-slot', 'switchover', 'flush-scripts'],
  redlock: ['kill-client', 'restart'],
  postgres: ['pause-client', 'kill-client', 'restart', 'partition', 'switchover', 'failover'],
  mysql: ['pause-client', 'kill-client', 'latency', 'switchover', 'failover'],
  mongodb: ['kill-client', 'pause-client', 'lost-replies', 'restart'],
  'mongodb-replica-set': ['switchover', 'failover'],
  etcd: ['pause-client', 'failover', 'partition'],
  zookeeper: ['kill-client', 'failover', 'pause-server'],
  sqlite: ['kill-client', 'pause-client', 'long-transaction'],
};

test('the profile covers every target', () => {
  expect(Object.keys(PROFILE)).toEqual(TARGETS.map(({ name }) => name));
});

test.each(TARGETS.filter(({ server }) => hasServer(server)))(
  '$name keeps its guarantees and recovers',
  async (target) => {
    const folder = join(RESULTS_FOLDER, 'profile', target.name);
    const result = await runTarget(target, { seed: SEED, seconds: 0, nemeses: PROFILE[target.name], folder });
    say(TABLE.row(result));
    expect(result.violations).toEqual([]);
  },
  300_000,
);
