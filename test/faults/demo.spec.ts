import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { say } from '../support/workers/say.js';
import { chosenVariants } from '../support/variants.js';

/** What each way to do the task of a scenario must come to. */
const EXPECTED = {
  'flash-sale': {
    unprotected: 'fault',
    'local-mutex': 'fault',
    lock: 'right',
    'lock-holder-killed': 'right',
    buckets: 'right',
    update: 'right',
  },
  'payment-callback': {
    unprotected: 'fault',
    'without-lock': 'right',
    'without-record': 'right',
    'without-constraint': 'right',
    'all-layers': 'right',
  },
  'cluster-cron': {
    plain: 'fault',
    'one-instance': 'right',
    'without-overlapping': 'right',
    'owner-killed': 'right',
    'owner-paused': 'right',
    'owner-stopped': 'right',
  },
  points: {
    'transfer-unprotected': 'fault',
    'transfer-one-by-one': 'fault',
    'transfer-together': 'right',
    'settle-fixed-ttl': 'fault',
    'settle-renewed': 'right',
    'settle-paused': 'fault',
    'settle-fenced': 'right',
  },
};

const { 'settle-fenced': _, ...withoutTokens } = EXPECTED.points;

/** By the store that has the locks. */
const STORES = {
  sqlite: EXPECTED,
  redis: EXPECTED,
  redlock: { ...EXPECTED, points: withoutTokens },
  postgres: EXPECTED,
  mysql: EXPECTED,
  etcd: EXPECTED,
  zookeeper: EXPECTED,
};

interface Run {
  readonly scenario: string;
  readonly protection: string;
  readonly faults: number;
  readonly problems: readonly string[];
}

it.each(chosenVariants(STORES))(
  'the demo over %s: without protection the fault is seen, with it never',
  async (store, expected) => {
    const figures = await demo('--quick', '--store', store);
    say(JSON.stringify(figures));
    const runs: readonly Run[] = figures.runs;
    const found: Record<string, Record<string, string>> = {};
    for (const { scenario, protection, faults } of runs) {
      (found[scenario] ??= {})[protection] = faults > 0 ? 'fault' : 'right';
    }
    expect(found).toEqual(expected);
    expect(runs.flatMap(({ problems }) => problems)).toEqual([]);
    expect(figures.ok).toBe(true);
  },
  240_000,
);

/** @returns the figures, also when the demo ends with status 1 since they are not as they should be */
async function demo(...args: readonly string[]) {
  const env = { ...process.env, NODE_OPTIONS: '' };
  try {
    const { stdout } = await promisify(execFile)(process.execPath, ['scripts/demo.mjs', '--json', ...args], { env });
    return JSON.parse(stdout);
  } catch (error) {
    const { stdout } = error as { stdout?: string };
    if (!stdout) throw error;
    return JSON.parse(stdout);
  }
}
