import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { RunResult } from '../../../tools/demo/src/harness/demo-contract.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';

/** The timeout of a test that runs the demo, in ms. */
export const TIMEOUT_MS = 240_000;

/** The expected verdict of each strategy. */
export const EXPECTED = {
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
    'without-lock': 'fault',
    'without-record': 'fault',
    'without-constraint': 'fault',
    'all-layers': 'right',
  },
  'cluster-cron': {
    plain: 'fault',
    'one-instance': 'right',
    'without-overlapping': 'right',
    'instance-killed': 'right',
    'instance-paused': 'right',
    'instance-stopped': 'right',
    outage: 'fault',
    durable: 'right',
  },
  transfer: {
    unprotected: 'fault',
    'one-by-one': 'fault',
    together: 'right',
  },
  settlement: {
    'fixed-ttl': 'fault',
    renewed: 'right',
    paused: 'fault',
    fenced: 'right',
  },
};

export async function runs(...args: readonly string[]): Promise<readonly RunResult[]> {
  try {
    return parseRuns((await demo('--json', ...args)).stdout);
  } catch (error) {
    const { stdout } = ((error as Error).cause ?? {}) as { stdout?: string };
    if (!stdout) throw error;
    // The output is one long line, of which a log may keep only the start.
    const unexpected = parseRuns(stdout).filter(({ ok }) => !ok);
    throw new Error(`Unexpected results:\n${unexpected.map((run) => JSON.stringify(run)).join('\n')}`, {
      cause: error,
    });
  }
}

const parseRuns = (json: string): readonly RunResult[] => (JSON.parse(json) as { runs: RunResult[] }).runs;

export const demo = (...args: readonly string[]) => demoWith({}, args);

/** Runs the demo. Rejects with its output unless it exits with status 0. */
export async function demoWith(variables: object, args: readonly string[]) {
  const options = { env: { ...USER_ENVIRONMENT, ...variables }, timeout: TIMEOUT_MS - 10_000 };
  try {
    return await promisify(execFile)(process.execPath, ['tools/demo/cli/demo.mjs', '--quick', ...args], options);
  } catch (cause) {
    const { message, stdout } = cause as Error & { stdout: string };
    throw new Error(message + stdout, { cause });
  }
}
