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
import { USER_ENVIRONMENT } from '../support/user-environment.js';
import { nestPackages, pinned, useSandbox, type NestMajor } from './project.js';

/** Nest itself can lose what is in flight between its hooks. A wait after them would lose at least 30. */
const IN_FLIGHT = 2;

interface Shop {
  readonly isLocked: boolean;
  /**
   * Whether a further job, and a call outside BullMQ, are running at the first `onModuleDestroy()`. The unlocked worker
   * is then paused there, as the guide advises.
   */
  readonly hasFurtherJob: boolean;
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
    await until(() => lines.has('ready') && lines.has('completed job-0'), 60_000);

    const statuses: number[] = [];
    for (;;) {
      const response = order(port, `request-${statuses.length}`);
      if (statuses.length === 5) child.kill('SIGTERM');
      const status = await response;
      if (status === undefined) break;
      statuses.push(status);
    }
    expect(await closed).toEqual([null, 'SIGTERM']);

    const requests = statuses.map((status, index) => ({ status, id: `request-${index}` }));
    const lost = requests.filter(({ status, id }) => status !== 201 || !lines.has(`handled ${id}`));
    // From 12.0.2, @nestjs/bullmq closes its workers in onModuleDestroy(), while the server still accepts requests.
    // Even an idle worker takes some round trips for that.
    const lostToBullmq = lost.filter(({ id }) => lines.has(`arrived while closing ${id}`));
    const completed = [...lines].flatMap((line) => /^completed (.*)/.exec(line)?.[1] ?? []);
    return {
      lostRequests: lost.length - lostToBullmq.length,
      lostJobs: completed.filter((id) => !lines.has(`handled ${id}`)).length,
      hasBullmqLostRequests: lostToBullmq.length > 0,
      isReportHandled: lines.has('handled report'),
    };
  }

  describe.each(majors)('SIGTERM on Nest %d', (nest) => {
    it.each([
      ['a job', false],
      ['a job and a further one', true],
    ])('during %s, loses no more unlocked work than without the package', async (_, hasFurtherJob) => {
      const plain = await terminate(nest, { isLocked: false, hasFurtherJob });
      const locked = await terminate(nest, { isLocked: true, hasFurtherJob });
      for (const { lostRequests, lostJobs } of [plain, locked]) {
        expect(lostRequests).toBeLessThanOrEqual(IN_FLIGHT);
        expect(lostJobs).toBeLessThanOrEqual(IN_FLIGHT);
      }
      // Without a job to wait for, it is chance whether a request arrives while the workers close.
      if (hasFurtherJob) expect(locked.hasBullmqLostRequests).toBe(plain.hasBullmqLostRequests);
      expect(locked.isReportHandled).toBe(true);
    });
  });
}
