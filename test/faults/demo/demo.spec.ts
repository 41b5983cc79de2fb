// The options and the output of the demo. `npm run demo` checks the verdict of every strategy by itself.
import { expect, it, jest } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { demo, demoWith, EXPECTED, runs, TIMEOUT_MS } from './demo-command.js';

jest.setTimeout(TIMEOUT_MS);

it('--help lists every strategy', async () => {
  const { stdout } = await demo('--help');
  const listed = [...stdout.matchAll(/^ {2}([\w-]+): .*\n {4}(.*)/gm)];
  expect(listed.map(([, scenario, names]) => [scenario, names!.split(' ').sort()])).toEqual(
    Object.entries(EXPECTED).map(([scenario, verdicts]) => [scenario, Object.keys(verdicts).sort()]),
  );
});

if (hasServer('postgres')) {
  // PostgreSQL also holds the data, so these runs cover the SQL of each module.
  it('runs with its locks in postgres', async () => {
    const strategies = [
      'flash-sale/buckets',
      'flash-sale/update',
      'payment-callback/all-layers',
      'cluster-cron/one-instance',
      'cluster-cron/durable',
      'transfer/together',
      'settlement/fenced',
    ];
    expect(await runs('--store', 'postgres', ...strategies)).toMatchObject(
      strategies.map(() => ({ faults: 0, problems: [] })),
    );
  });
}

it('shows what each missing layer of the payment callback lets through, and only that', async () => {
  const none = { checks: 0, later: 0, burst: 0, cancelled: 0, manual: 0 };
  const some = expect.any(Number);
  const results = await runs('payment-callback');
  expect(Object.fromEntries(results.map(({ protection, figures }) => [protection, figures]))).toEqual({
    unprotected: { checks: some, later: 0, burst: some, cancelled: 1, manual: 1 },
    'without-lock': { ...none, checks: some },
    'without-record': { ...none, cancelled: 1 },
    'without-constraint': { ...none, manual: 1 },
    'all-layers': none,
  });
  expect(results.map(({ faults }) => faults > 0)).toEqual([true, true, true, true, false]);
});

it('runs strategies in the given order, and starts an instance after one that has left duplicates', async () => {
  const order = ['transfer/together', 'payment-callback/unprotected', 'cluster-cron/instance-killed'];
  expect((await runs(...order)).map(({ scenario, protection }) => `${scenario}/${protection}`)).toEqual(order);
});

it('names the reason why an instance has not started', async () => {
  const env = { NODE_OPTIONS: '--import ./test/support/workers/failing-instances.mjs' };
  await expect(demoWith(env, ['transfer/together'])).rejects.toThrow(
    /The demo failed: instance-\d exited during start-up: Error: the disk is full/,
  );
});

it('writes the table to a pipe, but no progress', async () => {
  const { stdout, stderr } = await demo('flash-sale/update');
  expect(stdout).toMatch(/^one UPDATE, no lock +90 +30 +30 +60 .* 0 ✓$/m);
  expect(stdout + stderr).not.toContain('buyers for');
});

it('lists the strategies when one is misspelled', async () => {
  await expect(demo('flash-sale/lok')).rejects.toThrow(/no strategy "flash-sale\/lok".*flash-sale\/lock,/);
});

const WITHOUT_PAUSE_SIGNALS = { NODE_OPTIONS: '--import ./test/faults/demo/without-pause-signals.mjs' };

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
