// A call hangs in one process, another process repeats it after maxHold, and then the first call ends.
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useServer } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './max-hold.worker.js';

const WORKER = 'test/integration/idempotency/max-hold.worker.ts';

describe.each<[string, () => Promise<{ url: string; stop(): unknown }>]>([
  ['Redis', () => RedisServer.start()],
  ['PostgreSQL', () => PostgresServer.start()],
])('on %s', (_, startServer) => {
  let workers: WorkerProcess<Commands>[];
  let first: Commands;
  let second: Commands;
  afterAll(() => Promise.all(workers.map((worker) => worker.stop())));
  const server = useServer(startServer);

  beforeAll(async () => {
    const { url } = server();
    workers = await Promise.all(
      [{ url, maxHold: '300ms' }, { url }].map((each) => WorkerProcess.launch<Commands>(WORKER, each)),
    );
    [first, second] = [workers[0]!.remote, workers[1]!.remote];
  });
  afterEach(() => Promise.all([first.takeEvents(), second.takeEvents()]));

  it("a repeat runs after maxHold, and the late result does not replace the repeat's record", async () => {
    await first.hang('a', 'late');
    expect(await second.pay('a', 'repeat')).toBe('repeat');
    expect(await first.takeEvents()).toEqual(['possibleDuplicate: maxHold']);

    expect(await first.finish()).toBe('repeat');
    expect([await first.pay('a', 'third'), await second.pay('a', 'fourth')]).toEqual(['repeat', 'repeat']);
    expect([await first.takeEvents(), await second.takeEvents()]).toEqual(Array(2).fill(['executed', 'replayed']));
  });

  it('a late result is recorded if no repeat has come', async () => {
    await first.hang('b', 'late');
    await until(async () => (await first.takeEvents()).includes('possibleDuplicate: maxHold'));
    expect([await first.finish(), await second.pay('b', 'repeat')]).toEqual(['late', 'late']);
  });

  it('a late result waits for a repeat that is still running', async () => {
    await first.hang('c', 'late');
    await second.hang('c', 'repeat');
    const late = first.finish();
    await until(async () => (await first.takeEvents()).includes('executed'));
    expect([await second.finish(), await late]).toEqual(['repeat', 'repeat']);
  });

  it("a late failure does not free the repeat's key", async () => {
    await first.hang('d', 'late');
    await second.hang('d', 'repeat');
    expect(await first.finish(true)).toBe('failed');
    const third = first.pay('d', 'third');
    expect([await second.finish(), await third]).toEqual(['repeat', 'repeat']);
    expect(await second.takeEvents()).toEqual(['executed']);
  });
});
