// Starts sigterm.worker.ts on a Redis of its own, and reads the steps that it has made.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach } from '@jest/globals';
import { Queue } from 'bullmq';
import { createLockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config } from './sigterm.worker.js';

export const WORKER = 'test/faults/shutdown/sigterm.worker.ts';
export const PATIENT = { shutdownTimeout: '1m' };
/** Far below that `shutdownTimeout` and the default `ttl`, so that only an early end passes. */
const SOON_MS = 20_000;

/** Resolves like `end`, or to `'still running'`. */
export const soon = <T>(end: Promise<T>) => Promise.race([end, sleep(SOON_MS, 'still running', { ref: false })]);

export function useApplications() {
  const cleanUps = useCleanUps();
  let server: RedisServer;

  beforeEach(async () => {
    server = await RedisServer.start({ args: ['--appendonly', 'yes'] });
    cleanUps.push(() => server.stop());
  });

  async function prepare(given: Partial<Config> = {}) {
    const config: Config = {
      url: server.url,
      port: await freePort(),
      otherPort: await freePort(),
      log: join(server.folder, randomUUID()),
      options: PATIENT,
      ...given,
    };
    const linesOf = (file: string) => {
      writeFileSync(file, '');
      return (): string[] => readFileSync(file, 'utf8').split('\n').slice(0, -1);
    };
    const steps = linesOf(config.log);
    return {
      config,
      steps,
      warnings: linesOf(`${config.log}.warnings`),
      reaches: (step: string) => until(() => steps().includes(step)),
      go: () => writeFileSync(`${config.log}.go`, ''),
      post: (path: string) => fetch(`http://127.0.0.1:${config.port}/${path}`, { method: 'POST' }),
      /** The ID of the process, which is known before it has started. */
      pid: () => Number(readFileSync(`${config.log}.pid`, 'utf8')),
    };
  }

  async function start(
    given?: Partial<Config>,
    duringStartup?: (app: Awaited<ReturnType<typeof prepare>>) => Promise<void>,
  ) {
    const app = await prepare(given);
    const [worker] = await Promise.all([WorkerProcess.launch<Commands>(WORKER, app.config), duringStartup?.(app)]);
    cleanUps.push(() => worker.kill());
    /** Resolves once the process has handled the signal. */
    const signal = async () => {
      const ended = soon(worker.terminate());
      await sleep(300);
      await worker.remote.ping().catch(() => undefined);
      return { ended };
    };
    return { ...app, worker, remote: worker.remote, signal };
  }

  async function heldKeys(prefix?: string): Promise<string[]> {
    await using locks = await createLockService({ store: redisStore({ url: server.url, prefix }), logger: false });
    return (await locks.list()).map(({ key }) => key);
  }

  const untilFree = (...keys: string[]) =>
    until(async () => !(await heldKeys()).some((key) => keys.includes(key)), SOON_MS / 2);

  function queueOf(): Queue {
    const queue = new Queue('deposits', { connection: { url: server.url } });
    cleanUps.push(() => queue.close());
    return queue;
  }

  return { cleanUps, redis: () => server, prepare, start, heldKeys, untilFree, queueOf };
}
