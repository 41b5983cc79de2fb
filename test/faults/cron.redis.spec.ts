// A job runs every second in three processes whose wall clocks differ. One process is killed during a run, one is suspended during a run,
// and one between runs. See docs/scheduling.md.
//
// A process that resumes calls the job late and may acquire the lock, so the job checks under the lock whether its tick is already done.
import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { JOB, LINES, SIGNALS, type CronLine, type CronReport } from '../support/workers/cron-worker.config.js';
import { CronWorker } from '../support/workers/cron-worker.process.js';
import { RedisServer } from '../support/servers/redis/redis-server.js';
import { until } from '../support/time.js';
import { say } from '../support/workers/say.js';
import { faultDuration, faultSeed, SeededRandom } from '../support/workers/seeded-random.js';

const DURATION = faultDuration(0);
const SKEWS = [60, 0, -60];
const seed = faultSeed();
const random = new SeededRandom(seed);
const server = await RedisServer.start();
const redis = new Redis(server.url);
const workers: CronWorker[] = [];

afterAll(async () => {
  await Promise.all(workers.map((worker) => worker.kill()));
  redis.disconnect();
  await server.stop();
});

async function start(skew: number): Promise<void> {
  workers.push(await CronWorker.start({ redis: server.url, skew }));
}

async function linesOf(...types: CronLine['type'][]): Promise<CronLine[]> {
  const lines = (await redis.lrange(LINES, 0, -1)).map((line) => JSON.parse(line) as CronLine);
  return lines.filter(({ type }) => types.includes(type));
}

async function untilRunsComplete(count: number): Promise<void> {
  const target = (await linesOf('done')).length + count;
  await until(async () => (await linesOf('done')).length >= target, 30_000);
}

/** Interrupts the next run with `signal`, and waits until another process has taken over. Returns the interrupted run. */
async function interruptRun(signal: NodeJS.Signals): Promise<CronLine> {
  await redis.rpush(SIGNALS, signal);
  await until(async () => (await redis.llen(SIGNALS)) === 0, 30_000);
  const run = (await linesOf('began')).at(-1)!;
  await untilRunsComplete(1);
  return run;
}

test(
  'a job runs at most once a tick, and continues when its process is killed or suspended',
  async () => {
    await Promise.all(SKEWS.map(start));
    await untilRunsComplete(2);
    const end = performance.now() + DURATION;
    do {
      const killed = await interruptRun('SIGKILL');
      workers.splice(
        workers.findIndex(({ pid }) => pid === killed.pid),
        1,
      );
      await start(random.pick(SKEWS));

      const suspended = await interruptRun('SIGSTOP');
      workers.find(({ pid }) => pid === suspended.pid)!.resume();
      await until(async () => (await linesOf('lost')).some(({ token }) => token === suspended.token), 30_000);
    } while (performance.now() < end);

    const { pid: lastRunner } = (await linesOf('done')).at(-1)!;
    const bystander = random.pick(workers.filter(({ pid }) => pid !== lastRunner));
    await sleep(JOB.period / 2);
    bystander.pause();
    await untilRunsComplete(1);
    bystander.resume();
    await untilRunsComplete(2);

    const reports = await Promise.all(workers.map((worker) => worker.report()));
    const ticks = (await linesOf('done')).map(({ tick }) => tick);
    say(`cron, FAULT_SEED=${seed}: ${ticks.length} runs in ${ticks.at(-1)! - ticks[0]! + 1} ticks`);
    expect(workers.flatMap(({ failure }) => failure ?? [])).toEqual([]);
    expect(ticks).toEqual([...new Set(ticks)]);
    expectApart(await linesOf('began', 'repeated'));
    expectQuiet(reports);
  },
  DURATION + 120_000,
);

/** Each grant has a larger token than the previous one, and `minHold` has delayed it. */
function expectApart(grants: readonly CronLine[]): void {
  for (const [index, grant] of grants.slice(1).entries()) {
    const previous = grants[index]!;
    expect(BigInt(grant.token)).toBeGreaterThan(BigInt(previous.token));
    expect(grant.at - previous.calledAt).toBeGreaterThan(0.9 * JOB.minHold);
  }
}

/** Skipped calls are counted, but not logged. */
function expectQuiet(reports: readonly CronReport[]): void {
  expect(reports.some(({ contended }) => contended > 0)).toBe(true);
  for (const { fired, acquired, contended, unavailable, logs } of reports) {
    expect({ fired, unavailable }).toEqual({ fired: acquired + contended, unavailable: 0 });
    expect(logs.filter((line) => !/ is not held any more|to the renewal of/.test(line))).toEqual([]);
  }
}
