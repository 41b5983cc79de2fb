// Three processes with different clocks schedule a job every second. The one that is ahead, and so wins the claims, is
// suspended, killed and shut down. A stalled scheduler omits ticks, so the test counts those that at least one process
// has fired.
import { describe, expect, test } from '@jest/globals';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { useCleanUps } from '../../support/clean-ups.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { say } from '../../support/workers/say.js';
import { faultDuration } from '../../support/workers/seeded-random.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config, JobCall } from './jobs.worker.js';

const SERVERS = { redis: () => RedisServer.start(), postgres: () => PostgresServer.start() };
const DURATION = faultDuration(0);

const cleanUps = useCleanUps();

describe.each(Object.entries(SERVERS).filter(([name]) => hasServer(name)))('a job on %s', (name, startServer) => {
  test(
    'starts each tick once through pauses, crashes and deploys',
    async () => {
      const server = await startServer();
      const folder = mkdtempSync(join(tmpdir(), 'jobs-'));
      cleanUps.push(
        () => server.stop(),
        () => rmSync(folder, { recursive: true }),
      );
      const log = join(folder, 'calls');
      writeFileSync(log, '');

      const calls = () =>
        readFileSync(log, 'utf8')
          .split('\n')
          .slice(0, -1)
          .map((line) => JSON.parse(line) as JobCall);
      const runs = () => calls().filter(({ outcome }) => outcome === 'ran');
      const nextRunOn = (...workers: WorkerProcess[]) => {
        const seen = runs().length;
        return until(
          () =>
            runs()
              .slice(seen)
              .some((run) => workers.some(({ pid }) => pid === run.pid)),
          60_000,
        );
      };
      const start = async (skew: number) => {
        const config: Config = { url: server.url, log, skew };
        const worker = await WorkerProcess.launch<Commands>('test/faults/jobs/jobs.worker.ts', config);
        cleanUps.push(() => worker.kill());
        return worker;
      };

      const end = performance.now() + DURATION;
      const slow = await start(-1_000);
      do {
        const [fast, exact] = await Promise.all([start(1_000), start(0)]);
        await nextRunOn(fast);
        fast.pause();
        await nextRunOn(exact, slow);
        fast.resume();
        await nextRunOn(fast);
        await fast.remote.stopSchedule();
        await fast.kill();
        await nextRunOn(exact);
        await exact.stop();
        await nextRunOn(slow);
      } while (performance.now() < end);
      await slow.stop();

      const fired = calls().filter(({ outcome }) => outcome !== 'shutdown');
      const ticks = [...new Set(fired.map(({ tick }) => tick))].sort();
      say(`jobs on ${name}: ${ticks.length} ticks, ${runs().length} runs, ${fired.length} calls`);
      expect(
        runs()
          .map(({ tick }) => tick)
          .sort(),
      ).toEqual(ticks);
      expect(ticks.filter((tick) => tick % 1_000 !== 0)).toEqual([]);
      expect(new Set(fired.map(({ outcome }) => outcome))).toEqual(new Set(['ran', 'claimed']));
    },
    DURATION + 180_000,
  );
});
