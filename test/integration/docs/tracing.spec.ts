import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { elapse, until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Agent, Commands, Target } from './tracing.worker.js';

const SERVERS = [
  { name: 'redis', start: () => RedisServer.start(), targets: ['ioredis', 'node-redis'] },
  { name: 'postgres', start: () => PostgresServer.start(), targets: ['postgres'] },
  { name: 'mysql', start: () => MysqlServer.start(), targets: ['mysql'] },
] as const;

/** Longer than the intervals of the worker's renewals, polls and connection checks. */
const IDLE_MS = 1_300;

const workers = new Map<Agent, WorkerProcess<Commands>>();
const AGENTS: readonly Agent[] = ['OpenTelemetry', 'Sentry'];

beforeAll(async () => {
  for (const agent of AGENTS) {
    workers.set(agent, await WorkerProcess.launch<Commands>('test/integration/docs/tracing.worker.ts', agent));
  }
});
afterAll(() => Promise.all([...workers.values()].map((worker) => worker.kill())));

it.each(AGENTS)('%s with the documented filter samples a span that the application starts', async (agent) => {
  const { remote } = workers.get(agent)!;
  await remote.emptyRequest();
  expect(await remote.activity()).toEqual({ sampled: ['request'], dropped: 0 });
});

for (const { name, start, targets } of SERVERS.filter(({ name }) => hasServer(name))) {
  describe(name, () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => {
      server = await start();
    }, 90_000);
    afterEach(() => Promise.all([...workers.values()].map(({ remote }) => remote.close())));
    afterAll(() => server.stop());

    const cases = AGENTS.flatMap((agent) => targets.map((target): [Agent, Target] => [agent, target]));
    it.each(cases)('%s, %s: traces the commands of a request, but no background traffic', async (agent, target) => {
      const { remote } = workers.get(agent)!;
      await remote.start(target, server.url);

      await remote.reset();
      await remote.request();
      expect((await remote.activity()).sampled.slice(0, 2)).toEqual(['request', expect.any(String)]);

      await remote.reset();
      await elapse(IDLE_MS);
      expect((await remote.activity()).sampled).toEqual([]);
      // Sentry creates no span for an SQL statement without a parent, so there is nothing to drop.
      if (agent === 'OpenTelemetry' || name === 'redis') await until(async () => (await remote.activity()).dropped > 0);
    });
  });
}
