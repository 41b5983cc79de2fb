import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Config } from './docker-stop.worker.js';

/** The default of `docker stop`, and the limit of Cloud Run. */
const KILL_AFTER_MS = 10_000;
const CLIENTS = 8;

const cleanUps = useCleanUps();

/** Sends requests until one fails, and resolves to the number of responses. */
async function browse(port: number): Promise<number> {
  const isAnswered = () =>
    new Promise<boolean>((resolve) => {
      get({ host: '127.0.0.1', port, agent: false }, (response) => resolve(response.resume().statusCode === 200)).on(
        'error',
        () => resolve(false),
      );
    });
  let responses = 0;
  while (await isAnswered()) responses += 1;
  return responses;
}

test('SIGTERM during a long job: the hooks run before SIGKILL, and no unlocked request is cut off', async () => {
  const server = await RedisServer.start();
  cleanUps.push(() => server.stop());
  const config: Config = { url: server.url, port: await freePort(), log: join(server.folder, 'steps') };
  writeFileSync(config.log, '');
  const steps = (): string[] => readFileSync(config.log, 'utf8').trim().split('\n');
  const worker = await WorkerProcess.launch('test/faults/shutdown/docker-stop.worker.ts', config);
  cleanUps.push(() => worker.kill());
  const clients = Array.from({ length: CLIENTS }, () => browse(config.port));
  await until(() => steps().includes('building daily') && steps().includes('request'));

  const kill = setTimeout(() => void worker.kill(), KILL_AFTER_MS);
  await worker.terminate();
  clearTimeout(kill);

  const responses = (await Promise.all(clients)).reduce((sum, count) => sum + count);
  expect(steps().filter((step) => step.startsWith('on'))).toEqual(['onModuleDestroy', 'onApplicationShutdown']);
  expect(steps().filter((step) => step === 'request')).toHaveLength(responses);
});
