import { afterAll, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkHolds } from '../../support/checkers.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { say } from '../../support/workers/say.js';
import { Fleet } from '../suite/fleet.js';
import { HistoryFile, holdsOf } from '../suite/history.js';

const PROCESSES = 4;
const CALLERS = 10;

const redis = await RedisServer.start();
const folder = mkdtempSync(join(tmpdir(), 'fairness-'));
const history = new HistoryFile(join(folder, 'history.jsonl'));
const fleet = new Fleet(Array(PROCESSES).fill({ kind: 'redis', url: redis.url }), history, {
  seed: 1,
  locks: { ttl: 10_000, wait: 30_000 },
  workloads: [{ kind: 'mutex', callers: CALLERS, hold: [2, 2], pause: [0, 0] }],
});
afterAll(async () => {
  await fleet.stop();
  history.close();
  rmSync(folder, { recursive: true });
  await redis.stop();
});

/** Waits until every worker has acquired `count` more locks, and returns the time. */
async function untilAllAcquire(count: number): Promise<number> {
  const since = history.now();
  await until(async () => {
    await sleep(100);
    const holds = holdsOf(history.read()).filter(({ from }) => from > since);
    return fleet.workers.every(({ name }) => holds.filter(({ worker }) => worker === name).length >= count);
  }, 60_000);
  return history.now();
}

test('forty callers in four processes take turns on one hot key, without overlap', async () => {
  await fleet.fill();
  const names = fleet.workers.map(({ name }) => name);
  const start = await untilAllAcquire(1);
  const end = await untilAllAcquire(300);
  await fleet.stop();
  const all = holdsOf(history.read());
  expect(checkHolds(all)).toEqual({ overlaps: [], regressions: [] });

  const holds = all.filter(({ from }) => from > start && from < end).sort((a, b) => a.from - b.from);
  expect(new Set(holds.map(({ worker, caller }) => `${worker} ${caller}`)).size).toBe(PROCESSES * CALLERS);
  // A turn is a series of holds in one process. Its length depends on the CPU, but the order of turns depends on the
  // queue.
  const turns = holds.map(({ worker }) => worker).filter((worker, index, workers) => worker !== workers[index - 1]);
  const shares = names.map((name) => turns.filter((turn) => turn === name).length);
  const inRotation = turns.filter((worker, index) => worker === turns[index - PROCESSES]).length / turns.length;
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
