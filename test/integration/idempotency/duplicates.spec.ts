import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { DuplicatesWorker } from '../../support/workers/duplicates-worker.process.js';
import { RedisServer } from '../../support/servers/redis/redis-server.js';

const KEYS = 12;
const redis = await RedisServer.start();
const client = new Redis(redis.url);
const workers = await Promise.all([1, 2].map(() => DuplicatesWorker.start({ redis: redis.url })));
afterAll(async () => {
  await Promise.all(workers.map((worker) => worker.stop()));
  client.disconnect();
  await redis.stop();
});

async function scriptsRun(): Promise<number> {
  const sent = [...(await client.info('commandstats')).matchAll(/^cmdstat_eval(?:sha)?:calls=(\d+)/gm)];
  return sent.reduce((sum, [, calls]) => sum + Number(calls), 0);
}

test('a hundred calls over two processes are answered when the first run ends, and ask the store a few times', async () => {
  const before = await scriptsRun();
  const delays: number[] = [];
  for (let key = 0; key < KEYS; key += 1) {
    const found = await Promise.all(workers.map((worker) => worker.callAtOnce(`pay:${key}`, 50, 200)));
    const ended = found.flatMap((each) => each.ended);
    expect(ended).toHaveLength(1);
    delays.push(Math.max(...found.map(({ lastAnswerAt }) => lastAnswerAt)) - ended[0]!);
  }
  // Without a message they would ask again after 550 ms or more.
  const [median] = delays.sort((a, b) => a - b).slice(KEYS / 2);
  expect(median).toBeLessThan(400);
  expect((await scriptsRun()) - before).toBeLessThan(12 * KEYS);
}, 60_000);
