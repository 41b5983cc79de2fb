import { afterAll, expect, test } from '@jest/globals';
import { FaultRun } from '../support/workers/fault-run.js';
import { RedisBackend } from '../support/servers/redis/redis-backend.js';
import { say } from '../support/workers/say.js';

const redis = await RedisBackend.start();
const run = new FaultRun({ redis: redis.directUrl });
afterAll(async () => {
  await run.end();
  await redis.stop();
});

const PROCESSES = 4;
const CALLERS = 10;

test('forty callers in four processes take turns on one hot key, without overlap', async () => {
  await run.start(PROCESSES, { keys: ['hot'], callers: CALLERS, ttl: 10_000, wait: 30_000, hold: [2, 2], pause: 0 });
  await run.untilAllAcquire();
  const from = process.hrtime.bigint();
  await run.untilAllAcquire(300);
  const to = process.hrtime.bigint();
  await run.stop();
  expect(run.check()).toMatchObject({ overlaps: [], fenceViolations: [] });

  const callers = run
    .events()
    .filter(({ type, at }) => type === 'acquired' && at > from && at < to)
    .sort((a, b) => Number(a.at - b.at))
    .map((event) => event.process);
  expect(new Set(callers).size).toBe(PROCESSES * CALLERS);
  // A turn is a series of holds in one process. Its length depends on the CPU, but the order of turns depends on the queue.
  const turns = callers.map((caller) => caller.split(':')[0]).filter((pid, index, all) => pid !== all[index - 1]);
  const shares = run.workers.map(({ pid }) => turns.filter((turn) => turn === String(pid)).length);
  const inRotation = turns.filter((pid, index) => pid === turns[index - PROCESSES]).length / turns.length;
  say(`hot key on redis: ${shares.join(', ')} turns, ${Math.round(100 * inRotation)}% in rotation`);
  expect(jain(shares)).toBeGreaterThanOrEqual(0.95);
  // A random order gives about a quarter. A process that queues again late changes the rotation.
  expect(inRotation).toBeGreaterThan(0.5);
}, 120_000);

function sum(values: readonly number[]): number {
  return values.reduce((a, b) => a + b, 0);
}

/** 1 when all shares are equal, 1/n when one has everything (Jain, Chiu, Hawe 1984). */
function jain(shares: readonly number[]): number {
  return sum(shares) ** 2 / (shares.length * sum(shares.map((share) => share ** 2)));
}
