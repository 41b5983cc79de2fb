// The short profiles that Jest runs. `npm run test:faults` runs every nemesis, for longer and at a higher rate.
import { expect, test } from '@jest/globals';
import { join } from 'node:path';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { say } from '../../support/workers/say.js';
import { runLoad } from './load.js';
import { LOAD_TABLE, RESULTS_FOLDER, TABLE } from './results.js';
import { runTarget } from './run.js';
import { TARGETS, type Target } from './targets.js';

/** The nemeses of each target. Each runs once. */
export type Profile = Readonly<Record<string, string[]>>;

/** `merge` has one target of each store, and `nightly` its other clients and topologies. */
export const FAULT_PROFILES = {
  merge: {
    'redis-ioredis': ['pause-client', 'lost-replies', 'failover'],
    redlock: ['kill-client', 'restart'],
    postgres: ['pause-client', 'kill-client', 'restart', 'partition', 'switchover', 'failover'],
    mysql: ['pause-client', 'kill-client', 'latency', 'switchover', 'failover'],
    mongodb: ['kill-client', 'pause-client', 'lost-replies', 'restart'],
    etcd: ['pause-client', 'failover', 'partition'],
    zookeeper: ['kill-client', 'failover', 'pause-server'],
    sqlite: ['kill-client', 'pause-client', 'long-transaction'],
  },
  nightly: {
    'redis-node-redis': ['half-open', 'switchover'],
    'redis-sentinel': ['failover'],
    'redis-cluster': ['move-slot', 'switchover', 'flush-scripts'],
    'mongodb-replica-set': ['switchover', 'failover'],
  },
} satisfies Record<string, Profile>;

/** `merge` has one target of each family of stores, and `nightly` the others. */
export const LOAD_PROFILES = {
  merge: {
    'redis-ioredis': ['stall'],
    postgres: ['block-table', 'block-row'],
    mongodb: ['fsync-lock'],
    etcd: ['partition'],
  },
  nightly: {
    'redis-node-redis': ['partition'],
    'redis-sentinel': ['stall'],
    'redis-cluster': ['stall'],
    redlock: ['stall'],
    mysql: ['block-table', 'block-row'],
    zookeeper: ['partition'],
  },
} satisfies Record<string, Profile>;

const SEED = 1;
const TIMEOUT_MS = 300_000;

/**
 * Other specs share the CPU, so the rate is low and the time to recover is generous. A fault outlasts two request
 * timeouts.
 */
const LOAD = { seed: SEED, seconds: 5, rate: 10, maxRecoveryMs: 20_000 };
/** For etcd and MongoDB, whose requests take several times the CPU of the others. */
const LOW_RATE = 3;

const targetsOf = (profile: Profile): Target[] =>
  TARGETS.filter(({ name, server }) => name in profile && hasServer(server));

/** Defines a test for each target of a profile. Redis holds the counters. */
export function testFaults(profile: Profile): void {
  test.each(targetsOf(profile))(
    '$name keeps its guarantees and recovers',
    async (target) => {
      const folder = join(RESULTS_FOLDER, 'profile', target.name);
      const result = await runTarget(target, { seed: SEED, seconds: 0, nemeses: profile[target.name], folder });
      say(TABLE.row(result));
      expect(result.violations).toEqual([]);
    },
    TIMEOUT_MS,
  );
}

/** Defines a test under load for each target of a profile. */
export function testLoad(profile: Profile): void {
  test.each(targetsOf(profile))(
    '$name stays within its limits on the server, and recovers',
    async (target) => {
      const folder = join(RESULTS_FOLDER, 'load-profile', target.name);
      const rate = ['etcd', 'mongodb'].includes(target.server) ? LOW_RATE : LOAD.rate;
      const result = await runLoad(target, { ...LOAD, rate, nemeses: profile[target.name], folder });
      say(LOAD_TABLE.row(result));
      expect(result.violations).toEqual([]);
    },
    TIMEOUT_MS,
  );
}
