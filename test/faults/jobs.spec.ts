// A job of @OnOneInstance() in three processes, every second for half a minute. Its owner is killed, paused, and stopped as by a deploy.
import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { JOB_RUNS, JOB_TTL, JobWorker, type JobRun } from '../support/workers/job-worker.process.js';
import { RedisServer } from '../support/servers/redis/redis-server.js';
import { say } from '../support/workers/say.js';

const TICKS = 30;
const server = await RedisServer.start();
const redis = new Redis(server.url);
const workers: JobWorker[] = [];

afterAll(async () => {
  await Promise.all(workers.map((worker) => worker.kill()));
  redis.disconnect();
  await server.stop();
});

const runs = async (): Promise<JobRun[]> =>
  (await redis.lrange(JOB_RUNS, 0, -1)).map((line) => JSON.parse(line) as JobRun);

async function start(): Promise<void> {
  workers.push(await JobWorker.start({ redis: server.url }));
}

/** Does something to the owner, between two ticks. @returns how many ms the job then did not run, beyond the second between two ticks */
async function strike(what: (owner: JobWorker) => Promise<unknown>): Promise<number> {
  const seen = (await runs()).length;
  // At least one more run: everybody knows who has the job.
  while ((await runs()).length < seen + 2) await sleep(20);
  const last = (await runs()).at(-1) as JobRun;
  await sleep(last.at + 500 - Date.now());
  const owner = workers.find(({ pid }) => pid === last.pid) as JobWorker;
  const ended = what(owner);
  let next: JobRun | undefined;
  while (!next) {
    await sleep(20);
    next = (await runs()).find(({ pid, at }) => pid !== last.pid && at > last.at);
  }
  await ended;
  return next.at - last.at - 1_000;
}

test(
  'a job runs at most once a tick, and goes on soon after its owner has gone',
  async () => {
    await Promise.all([start(), start(), start()]);
    const first = Math.ceil(Date.now() / 1_000) + 1;

    const killed = await strike(async (owner) => {
      workers.splice(workers.indexOf(owner), 1);
      await owner.kill();
      await start();
    });
    const paused = await strike(async (owner) => {
      owner.pause();
      await sleep(3 * JOB_TTL);
      owner.resume();
    });
    const stopped = await strike(async (owner) => {
      workers.splice(workers.indexOf(owner), 1);
      await owner.stop();
      await start();
    });

    await sleep(Math.max(0, (first + TICKS) * 1_000 - Date.now()));
    const ticks = (await runs()).map(({ tick }) => tick).filter((tick) => tick >= first && tick < first + TICKS);
    say(
      `job, ${TICKS} ticks: ${ticks.length} run; without the job for ${killed} ms more than a tick after SIGKILL, ${paused} ms after a pause, ` +
        `${stopped} ms after a clean stop`,
    );
    expect(workers.flatMap(({ failure }) => failure ?? [])).toEqual([]);
    expect(ticks).toEqual([...new Set(ticks)]);
    // Two owners were lost with a lease of one and a half seconds: each costs two ticks, and one more on a busy machine.
    expect(ticks.length).toBeGreaterThanOrEqual(TICKS - 8);
    expect(stopped).toBeLessThan(1_500);
  },
  (TICKS + 60) * 1_000,
);
