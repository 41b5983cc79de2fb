// Sends SIGTERM to an application under load, without the package and with it, and counts what its unlocked work loses.
// Each major version of Nest has its own order of hooks.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import { createInterface } from 'node:readline';
import { freePort } from '../../tools/servers/ports.js';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../support/clean-ups.js';
import { until } from '../support/time.js';
import { nestPackages, pinned, USER_ENVIRONMENT, useSandbox, type NestMajor } from './project.js';

/** Nest itself can lose what is in flight between its hooks. A wait after them would lose at least 30. */
const IN_FLIGHT = 2;

interface Shop {
  readonly isLocked: boolean;
  /** The number of locked jobs, which run one after the other. The first is running at the signal. */
  readonly reports: number;
  /** Whether the unlocked worker is paused in `onModuleDestroy()`. */
  readonly pausesWorker?: boolean;
}

/** Resolves to the status, or to `undefined` once the server has closed. */
function order(port: number, id: string): Promise<number | undefined> {
  return new Promise((resolve) => {
    request({ host: '127.0.0.1', port, method: 'POST', path: `/orders/${id}`, agent: false })
      .on('response', (response) => resolve(response.resume().statusCode))
      .on('error', () => resolve(undefined))
      .end();
  });
}

/** Defines the tests on each of these versions of Nest. */
export function testShutdown(majors: readonly NestMajor[]): void {
  const sandbox = useSandbox();
  const cleanUps = useCleanUps();
  let redis: RedisServer;

  beforeAll(async () => {
    redis = await RedisServer.start();
    for (const nest of majors) {
      const clients = ['ioredis', nest === 12 ? 'bullmq' : 'bullmq@5'].map(pinned);
      await sandbox.createProject(nest, [...nestPackages(nest, 'platform-express', 'cqrs', 'bullmq'), ...clients]);
    }
  });
  afterAll(() => redis?.stop());

  async function terminate(nest: number, shop: Shop) {
    const port = await freePort();
    const config = JSON.stringify({ ...shop, url: redis.url, port, prefix: randomUUID() });
    const child = spawn(process.execPath, ['shop.mjs', config], {
      cwd: sandbox.path(`nest-${nest}`),
      env: USER_ENVIRONMENT,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    cleanUps.push(async () => child.kill('SIGKILL'));
    const closed = once(child, 'close');
    const lines = new Set<string>();
    createInterface(child.stdout).on('line', (line) => lines.add(line));
    await until(() => lines.has('started report-0') && lines.has('completed job-0'), 60_000);

    const statuses: number[] = [];
    for (;;) {
      const response = order(port, `request-${statuses.length}`);
      if (statuses.length === 5) child.kill('SIGTERM');
      const status = await response;
      if (status === undefined) break;
      statuses.push(status);
    }
    expect(await closed).toEqual([null, 'SIGTERM']);

    const created = statuses.flatMap((status, index) => (status === 201 ? [`request-${index}`] : []));
    const completed = [...lines].flatMap((line) => /^completed (.*)/.exec(line)?.[1] ?? []);
    const dropped = (ids: readonly string[]): number => ids.filter((id) => !lines.has(`handled ${id}`)).length;
    return {
      lostRequests: dropped(created) + statuses.length - created.length,
      lostJobs: dropped(completed),
      isReportHandled: lines.has('handled report-0'),
    };
  }

  describe.each(majors)('SIGTERM during a job on Nest %d', (nest) => {
    it.each([
      ['without the package', { isLocked: false, reports: 1 }],
      ['with a locked job', { isLocked: true, reports: 1 }],
      ['with a further locked job, if its worker is paused', { isLocked: true, reports: 2, pausesWorker: true }],
    ])('loses no unlocked work %s', async (_, shop) => {
      const { lostRequests, lostJobs, isReportHandled } = await terminate(nest, shop);
      expect(lostRequests).toBeLessThanOrEqual(IN_FLIGHT);
      expect(lostJobs).toBeLessThanOrEqual(IN_FLIGHT);
      if (shop.isLocked) expect(isReportHandled).toBe(true);
    });
  });
}
