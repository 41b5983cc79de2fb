// The stores have their own suites. These runs check only that the demo starts and configures each of them.
import { expect, it, jest } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { runs, TIMEOUT_MS } from './demo-command.js';

jest.setTimeout(TIMEOUT_MS);

const cleanUps = useCleanUps();

/** demo.spec.ts runs on SQLite and PostgreSQL. */
const SMOKE_RUNS = [
  ['redis', 'flash-sale/lock'],
  ['redlock', 'flash-sale/lock'],
  ['mysql', 'flash-sale/lock'],
  ['mongodb', 'flash-sale/lock'],
  ['etcd', 'flash-sale/lock'],
  // The session timeout, not the ttl, releases the lock of a paused holder.
  ['zookeeper', 'settlement/fenced'],
] as const;

for (const [store, strategy] of SMOKE_RUNS.filter(([name]) => hasServer(name))) {
  it(`runs with its locks in ${store}`, async () => {
    expect(await runs('--store', store, strategy)).toMatchObject([{ faults: 0, problems: [] }]);
  });
}

if (hasServer('redis')) {
  it("runs on the user's own Redis, which has no append-only file", async () => {
    const server = await RedisServer.start();
    cleanUps.push(() => server.stop());
    const results = await runs('--store', 'redis', '--url', server.url, 'flash-sale/lock');
    expect(results).toMatchObject([{ faults: 0, problems: [] }]);
  });
}
