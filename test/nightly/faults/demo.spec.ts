import { expect, it, jest } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { demo, EXPECTED, runs, TIMEOUT_MS } from '../../faults/demo/demo-command.js';

jest.setTimeout(TIMEOUT_MS);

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
