import { expect, it, jest } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { hasServer } from '../../tools/servers/binaries.mjs';

jest.setTimeout(240_000);

/** The expected verdict of each strategy. */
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
    'instance-killed': 'right',
    'instance-paused': 'right',
    'instance-stopped': 'right',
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

/** The stores have their own suites. These runs check only that the demo starts and configures each of them. */
const SMOKE_RUNS = [
  ['redis', ['flash-sale/lock']],
  ['redlock', ['flash-sale/lock']],
  ['mysql', ['flash-sale/lock']],
  ['mongodb', ['flash-sale/lock']],
  ['etcd', ['flash-sale/lock']],
  // The session timeout, not the ttl, releases the lock of a paused holder.
  ['zookeeper', ['settlement/fenced']],
  // PostgreSQL also holds the data, so these runs cover the SQL of each module.
  [
    'postgres',
    [
      'flash-sale/buckets',
      'flash-sale/update',
      'payment-callback/without-lock',
      'cluster-cron/one-instance',
      'transfer/together',
      'settlement/fenced',
    ],
  ],
] as const;

interface Run {
  readonly scenario: string;
  readonly protection: string;
  readonly figures: Readonly<Record<string, number>>;
  readonly faults: number;
  readonly problems: readonly string[];
  readonly ok: boolean;
}

it('on SQLite, every fault occurs without protection and none with it', async () => {
  const verdicts: Record<string, Record<string, string>> = {};
  const columns: Record<string, string[]> = {};
  for (const { scenario, protection, figures, faults } of await runs()) {
    (verdicts[scenario] ??= {})[protection] = faults > 0 ? 'fault' : 'right';
    // No table has blank cells.
    expect(Object.keys(figures)).toEqual((columns[scenario] ??= Object.keys(figures)));
  }
  expect(verdicts).toEqual(EXPECTED);
});

it('--help lists every strategy', async () => {
  const { stdout } = await demo('--help');
  const listed = [...stdout.matchAll(/^ {2}([\w-]+): .*\n {4}(.*)/gm)];
  expect(listed.map(([, scenario, names]) => [scenario, names!.split(' ').sort()])).toEqual(
    Object.entries(EXPECTED).map(([scenario, verdicts]) => [scenario, Object.keys(verdicts).sort()]),
  );
});

for (const [store, strategies] of SMOKE_RUNS.filter(([name]) => hasServer(name))) {
  it(`runs with its locks in ${store}`, async () => {
    expect(await runs('--store', store, ...strategies)).toMatchObject(
      strategies.map(() => ({ faults: 0, problems: [] })),
    );
  });
}

it('writes the table to a pipe, but no progress', async () => {
  const { stdout, stderr } = await demo('flash-sale/update');
  expect(stdout).toMatch(/^one UPDATE, no lock +90 +30 +30 +60 .* 0 ✓$/m);
  expect(stdout + stderr).not.toContain('buyers for');
});

it('lists the strategies when one is misspelled', async () => {
  await expect(demo('flash-sale/lok')).rejects.toThrow(/no strategy "flash-sale\/lok".*flash-sale\/lock,/);
});

const WITHOUT_PAUSE_SIGNALS = { NODE_OPTIONS: '--import ./test/faults/without-pause-signals.mjs' };

it('leaves out the strategies that pause a process where that is impossible, says so, and ends', async () => {
  const pausing = [
    'flash-sale/lock-holder-killed',
    'cluster-cron/instance-paused',
    'settlement/paused',
    'settlement/fenced',
  ];
  const { stdout } = await demoWith(WITHOUT_PAUSE_SIGNALS, ['flash-sale/update', ...pausing]);
  expect(stdout).toMatch(/^one UPDATE, no lock .* ✓$/m);
  expect(stdout.match(/^Skipped: .*: it pauses a process/gm)).toHaveLength(pausing.length);
});

it('ends, and reports the first error, if its instances cannot be stopped', async () => {
  const env = { ...WITHOUT_PAUSE_SIGNALS, REJECTED_SIGNALS: 'SIGTERM,SIGKILL' };
  await expect(demoWith(env, ['cluster-cron/instance-killed'])).rejects.toMatchObject({
    message: expect.stringMatching(/The demo failed: Unknown signal: SIGKILL\n.*While cleaning up: .*SIGTERM/s),
    cause: { code: 1, killed: false },
  });
});

async function runs(...args: readonly string[]): Promise<readonly Run[]> {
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

const parseRuns = (json: string): readonly Run[] => (JSON.parse(json) as { runs: Run[] }).runs;

const demo = (...args: readonly string[]) => demoWith({}, args);

/** Runs the demo. Rejects with its output unless it exits with status 0. */
async function demoWith(variables: object, args: readonly string[]) {
  const options = { env: { ...process.env, NODE_OPTIONS: '', ...variables }, timeout: 230_000 };
  try {
    return await promisify(execFile)(process.execPath, ['tools/demo/cli/demo.mjs', '--quick', ...args], options);
  } catch (cause) {
    const { message, stdout } = cause as Error & { stdout: string };
    throw new Error(message + stdout, { cause });
  }
}
