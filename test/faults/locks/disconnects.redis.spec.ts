// Thousands of requests of which two in five are given up, while they wait for their lock or in the middle of their
// body. Nothing may be left of them: no lock, no position in a queue, no scope, no listener, no timer, no memory.
import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { say } from '../../support/workers/say.js';
import { faultDuration, faultSeed, SeededRandom } from '../../support/workers/seeded-random.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import { Clients, planRequests, type Outcomes } from './disconnects-clients.js';
import type { Commands, Config, Report } from './disconnects.worker.js';

const WARM_UP = 2_000;
const MIN_ROUNDS = 5;
const DURATION = faultDuration(0);
const ROUND = 1_000;
const AT_ONCE = 90;
/** Bytes for which the heap may grow with each request of the last rounds: less than a scope and its request take. */
const GROWTH = 1_024;

const ids = Array.from({ length: 20 }, (_, index) => String(index));
const keys = ids.map((id) => `item:${id}`);
const seed = faultSeed();
const random = new SeededRandom(seed);
const server = await RedisServer.start();
const redis = new Redis(server.url);
const clients = new Clients();
const config: Config = { redis: server.url, keys };
const workers = await Promise.all(
  Array.from({ length: 3 }, () =>
    WorkerProcess.launch<Commands>('test/faults/locks/disconnects.worker.ts', config, ['--expose-gc']),
  ),
);

afterAll(async () => {
  clients.end();
  await Promise.all(workers.map((worker) => worker.kill()));
  redis.disconnect();
  await server.stop();
});

test(
  'disconnects leave nothing behind',
  async () => {
    const ports = await Promise.all(workers.map(({ remote }) => remote.port()));
    const round = (count: number) => clients.send(planRequests(random, count, ports, ids), AT_ONCE);
    const outcomes = [await round(WARM_UP)];
    const before = await calm();
    const heaps = [before.map(({ heap }) => heap)];
    const end = performance.now() + DURATION;
    for (let index = 0; index < MIN_ROUNDS || performance.now() < end; index += 1) {
      outcomes.push(await round(ROUND));
      heaps.push((await calm()).map(({ heap }) => heap));
    }
    const kept = await calm();
    clients.end();
    const after = await calm();
    describeRun(outcomes, heaps, after);

    // Clients must have disconnected both while waiting and while being served.
    const { '200': served = 0, '423': contended = 0, left = 0, ...others } = sum(outcomes);
    // The short wait may expire before the store replies, which gives a 503.
    expect(Object.keys(others).filter((status) => status !== '503')).toEqual([]);
    expect(Math.min(served, contended, left)).toBeGreaterThan(0);
    for (const { gone } of after) {
      expect(Math.min(gone.waiting, gone.inBody)).toBeGreaterThan(0);
      // A client that leaves a held key gives up its position, unless the key is handed over before the disconnect is
      // noticed.
      expect(gone.before).toBeLessThan(gone.waiting / 20);
    }

    for (const report of after) {
      expect(report.queues).toBe(0);
      expect(report.taken).toEqual([]);
      expect(report.bodies.ended).toBe(report.bodies.begun);
      expect(report.warnings).toEqual([]);
      // A handful, that the runtime itself has not let go of yet.
      expect(report.answersAlive).toBeLessThan(ROUND / 20);
    }
    expect((await redis.keys('*')).filter((key) => !key.endsWith(':fence'))).toEqual([]);
    // Connections that have served hundreds of requests each. Node's own handful of listeners, and no more.
    for (const { listeners } of kept) expect(listeners).toBeLessThanOrEqual(10);
    const more = after.flatMap(({ resources }, index) =>
      Object.entries(resources)
        .map(([name, amount]) => ({ name, amount, before: before[index]?.resources[name] ?? 0 }))
        .filter(({ amount, before }) => amount > before),
    );
    expect(more).toEqual([]);
    for (const index of workers.keys()) {
      const heap = heaps.map((round) => round[index] as number);
      const grown = median(heap.slice(-3)) - median(heap.slice(-6, -3));
      expect(grown / ((3 * ROUND) / workers.length)).toBeLessThan(GROWTH);
    }
    expect(workers.flatMap(({ failure }) => failure ?? [])).toEqual([]);
    await Promise.all(workers.map((worker) => worker.stop()));
  },
  DURATION + 180_000,
);

/** What is left once every instance has done what it was asked for; fails when one does not come to an end. */
async function calm(): Promise<Report[]> {
  const deadline = performance.now() + 30_000;
  for (;;) {
    await sleep(100);
    const reports = await Promise.all(workers.map((worker) => worker.remote.report()));
    const busy = reports.filter(({ queues, taken }) => queues > 0 || taken.length > 0);
    if (busy.length === 0) return reports;
    if (performance.now() > deadline) {
      throw new Error(`FAULT_SEED=${seed}: left when all was done: ${JSON.stringify(busy)}`);
    }
  }
}

function sum(outcomes: readonly Outcomes[]): Record<string, number> {
  const all: Record<string, number> = {};
  for (const [outcome, count] of outcomes.flatMap((some) => Object.entries(some))) {
    all[outcome] = (all[outcome] ?? 0) + count;
  }
  return all;
}

function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] as number;
}

function describeRun(outcomes: readonly Outcomes[], heaps: readonly number[][], after: readonly Report[]): void {
  const megabytes = heaps.map((round) => round.map((heap) => (heap / 2 ** 20).toFixed(1)).join('/')).join(' ');
  say(
    `disconnects, FAULT_SEED=${seed}: ${JSON.stringify(sum(outcomes))}; heap of each instance in MB: ${megabytes}; ` +
      after.map(({ gone, answersAlive }) => JSON.stringify({ ...gone, answersAlive })).join(' '),
  );
}
