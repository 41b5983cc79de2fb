import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './duplicates.worker.js';

const redis = await RedisServer.start();
const client = new Redis(redis.url);
const workers = await Promise.all(
  [1, 2].map(() => WorkerProcess.launch<Commands>('test/integration/idempotency/duplicates.worker.ts', redis.url)),
);
afterAll(async () => {
  await Promise.all(workers.map((worker) => worker.stop()));
  client.disconnect();
  await redis.stop();
});

async function scriptsRun(): Promise<number> {
  const sent = [...(await client.info('commandstats')).matchAll(/^cmdstat_eval(?:sha)?:calls=(\d+)/gm)];
  return sent.reduce((sum, [, calls]) => sum + Number(calls), 0);
}

test('a hundred calls in two processes share one run, and send far fewer requests than calls', async () => {
  const before = await scriptsRun();
  const results = (await Promise.all(workers.map((worker) => worker.remote.callAtOnce('pay', 50, 200)))).flat();
  expect(results).toEqual(Array(100).fill(results[0]));
  expect(results[0]).toEqual(expect.any(String));
  expect((await scriptsRun()) - before).toBeLessThan(25);
});
