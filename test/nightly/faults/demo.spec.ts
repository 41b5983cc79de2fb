import { expect, it, jest } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { demo, EXPECTED, runs, TIMEOUT_MS } from '../../faults/demo/demo-command.js';

jest.setTimeout(TIMEOUT_MS);

/** The stores have their own suites. These runs check only that the demo starts and configures each of them. */
const SMOKE_RUNS = [
  ['redis', 'flash-sale/lock'],
  ['redlock', 'flash-sale/lock'],
  ['mysql', 'flash-sale/lock'],
  ['mongodb', 'flash-sale/lock'],
  ['etcd', 'flash-sale/lock'],
  // The session timeout, not the ttl, releases the lock of a paused holder.
  ['zookeeper', 'settlement/fenced'],
] as const;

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

for (const store of (['redlock', 'etcd', 'zookeeper'] as const).filter((name) => hasServer(name))) {
  it(`says why the durable job does not run on ${store}`, async () => {
    const { stdout } = await demo('--store', store, 'cluster-cron/durable');
    expect(stdout).toMatch(/^Skipped: catchUp and retries.*: this store does not keep a job's progress/m);
  });
}

for (const [store, strategy] of SMOKE_RUNS.filter(([name]) => hasServer(name))) {
  it(`runs with its locks in ${store}`, async () => {
    expect(await runs('--store', store, strategy)).toMatchObject([{ faults: 0, problems: [] }]);
  });
}
