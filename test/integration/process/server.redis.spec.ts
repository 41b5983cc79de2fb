import { rm } from 'node:fs/promises';
import { expect, test } from '@jest/globals';
import { isListening } from '../../../tools/servers/ports.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './server.worker.js';

const cleanUps = useCleanUps();

test('a test server has its own process group, which no shell hangs up, and still ends with its run', async () => {
  const run = await WorkerProcess.launch<Commands>('test/integration/process/server.worker.ts', {});
  cleanUps.push(() => run.kill());
  const { pid, port, folder } = await run.remote.startPaused();
  cleanUps.push(() => rm(folder, { recursive: true, force: true }));
  expect(() => process.kill(-pid, 0)).not.toThrow();

  await run.kill();
  await until(async () => !(await isListening(port)));
});
