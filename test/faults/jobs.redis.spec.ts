// An @OnOneInstance() job runs every second in three processes. Its owner is killed, suspended, and shut down as in a deployment.
import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { JOB_RUNS, JobWorker, type JobRun } from '../support/workers/job-worker.process.js';
import { RedisServer } from '../support/servers/redis/redis-server.js';
import { until } from '../support/time.js';
import { say } from '../support/workers/say.js';
import { faultDuration } from '../support/workers/seeded-random.js';

const DURATION = faultDuration(0);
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

/** Applies `fault` to the owner between two ticks, and waits until another process runs the job. Returns the former owner. */
async function replaceOwner(fault: (owner: JobWorker) => unknown): Promise<JobWorker> {
  const seen = (await runs()).length;
  await until(async () => (await runs()).length > seen, 30_000);
  const last = (await runs()).at(-1)!;
  await sleep(Math.max(0, last.at + 500 - Date.now()));
  const owner = workers.find(({ pid }) => pid === last.pid)!;
  await fault(owner);
  await until(async () => (await runs()).at(-1)!.pid !== owner.pid, 30_000);
  return owner;
}

test(
  'a job stays on one process, and moves to another when its owner is gone',
  async () => {
    await Promise.all([start(), start(), start()]);
    const end = performance.now() + DURATION;
    let faults = 0;
    do {
      await replaceOwner((owner) => owner.kill().then(start));
      const suspended = await replaceOwner((owner) => owner.pause());
      suspended.resume();
      await replaceOwner((owner) => owner.stop().then(start));
      faults += 3;
    } while (performance.now() < end);

    const all = await runs();
    const takeovers = all
      .slice(1)
      .map((to, index) => ({ from: all[index]!, to }))
      .filter(({ from, to }) => from.pid !== to.pid);
    say(`job: ${all.length} runs, takeovers after ${takeovers.map(({ from, to }) => to.at - from.at).join(', ')} ms`);
    expect(workers.flatMap(({ failure }) => failure ?? [])).toEqual([]);
    expect(takeovers).toHaveLength(faults);
    for (const { from, to } of takeovers) expect(to.tick).toBeGreaterThan(from.tick);
  },
  DURATION + 120_000,
);
