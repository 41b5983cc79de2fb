// Three processes are replaced one after the other, while requests and jobs for a few accounts keep arriving.
import { expect, test } from '@jest/globals';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { get } from 'node:http';
import { useCleanUps } from '../../support/clean-ups.js';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { elapse, until } from '../../support/time.js';
import { say } from '../../support/workers/say.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Config } from './rolling-restart.worker.js';

const ACCOUNTS = 5;
const CLIENTS = 6;
/** The load balancer stops using an instance this long after the signal. The instance serves for longer. */
const DEREGISTRATION_MS = 200;

const cleanUps = useCleanUps();

/** Resolves to the status, or to the error code of the connection. */
function request(port: number, path: string): Promise<number | string | undefined> {
  return new Promise((resolve) => {
    get({ host: '127.0.0.1', port, path, agent: false }, (response) => resolve(response.resume().statusCode)).on(
      'error',
      ({ code }: NodeJS.ErrnoException) => resolve(code),
    );
  });
}

test.each([
  ['without', false],
  ['with', true],
])(
  'a rolling restart %s the lock fails no request and no job',
  async (name, isLocked) => {
    const server = await RedisServer.start({ args: ['--requirepass', 's3cret'] });
    const connection = { host: '127.0.0.1', port: server.port, password: 's3cret' };
    const [data, queue] = [new Redis(connection), new Queue('deposits', { connection })];
    cleanUps.push(
      () => server.stop(),
      () => Promise.all([data.quit(), queue.close()]),
    );
    const launch = async () => {
      const config: Config = { connection, port: await freePort(), isLocked };
      const worker = await WorkerProcess.launch('test/faults/shutdown/rolling-restart.worker.ts', config);
      cleanUps.push(() => worker.kill());
      return { worker, port: config.port };
    };
    const instances = await Promise.all([launch(), launch(), launch()]);

    let isLoading = true;
    cleanUps.push(() => (isLoading = false));
    let [requests, jobs] = [0, 0];
    const failures: unknown[] = [];
    const sendRequests = async (): Promise<void> => {
      while (isLoading) {
        const turn = (requests += 1);
        const status = await request(
          instances[turn % instances.length]!.port,
          `/${turn % 7 < 4 ? 'handler' : 'service'}/${turn % ACCOUNTS}`,
        );
        // A request that connects only after the server has closed never reaches the application, with or without the
        // lock.
        if (status === 'ECONNREFUSED' || status === 'ECONNRESET') requests -= 1;
        else if (status !== 200) failures.push(status);
      }
    };
    const addJobs = async (): Promise<void> => {
      while (isLoading) {
        await elapse(20);
        if ((await queue.getWaitingCount()) > 50) continue;
        await queue.addBulk(
          Array.from({ length: 20 }, () => ({ name: 'deposit', data: String((jobs += 1) % ACCOUNTS) })),
        );
      }
    };
    const load = Promise.all([addJobs(), ...Array.from({ length: CLIENTS }, sendRequests)]);

    for (const old of [...instances]) {
      instances.push(await launch());
      const exited = old.worker.terminate();
      await elapse(DEREGISTRATION_MS);
      instances.splice(instances.indexOf(old), 1);
      await exited;
    }
    isLoading = false;
    await load;
    await until(async () => (await queue.getJobCountByTypes('completed', 'failed')) === jobs);

    const total = (await data.hvals('balances')).reduce((sum, balance) => sum + Number(balance), 0);
    say(`${name} the lock: ${requests} requests, ${jobs} jobs, ${requests + jobs - total} lost updates`);
    expect({ failures, failedJobs: await queue.getFailedCount() }).toEqual({ failures: [], failedJobs: 0 });
    // Without the lock, lost updates show that the load does contend.
    expect(total === requests + jobs).toBe(isLocked);
  },
  180_000,
);
