import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, Inject, Module, Query, type INestApplication, type LoggerService } from '@nestjs/common';
import { HealthCheck, HealthCheckService, TerminusModule, type HealthCheckResult } from '@nestjs/terminus';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import type { AddressInfo } from 'node:net';
import { LockModule, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { LockHealthIndicator } from '../../../lib/integrations/terminus/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

const PASSWORD = 'open-sesame';
/** The timeout of a check that is expected to fail. */
const BRIEF = { timeout: '100ms' };

@Controller('health')
class HealthController {
  constructor(
    @Inject(HealthCheckService) private readonly health: HealthCheckService,
    @Inject(LockHealthIndicator) private readonly locks: LockHealthIndicator,
  ) {}

  @Get()
  @HealthCheck()
  check(@Query('store') store?: string, @Query('timeout') timeout?: string): Promise<HealthCheckResult> {
    return this.health.check([
      () => this.locks.pingCheck('locks', { ...(store && { store }), ...(timeout && { timeout }) }),
    ]);
  }
}

@Module({
  imports: [TerminusModule.forRoot({ logger: false })],
  controllers: [HealthController],
  providers: [LockHealthIndicator],
})
class HealthModule {}

describe('LockHealthIndicator', () => {
  let server: RedisServer;
  let app: INestApplication;
  let url: string;
  let log: string[];

  beforeEach(async () => {
    log = [];
    server = await RedisServer.start({ args: ['--requirepass', PASSWORD] });
  });

  afterEach(async () => {
    try {
      await app.close();
    } finally {
      // A server left running by a failed test would keep Jest from exiting.
      await server.stop();
    }
  });

  const redis = (commandTimeout = 10_000) =>
    redisStore({ url: server.url.replace('//', `//:${PASSWORD}@`), commandTimeout });

  async function start(options: LockModuleOptions) {
    const write = (line: unknown, ...rest: unknown[]) => void log.push([line, ...rest].join(' '));
    const logger: LoggerService = { log: write, warn: write, error: write };
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot(options), HealthModule] })
      .setLogger(logger)
      .compile();
    app = module.createNestApplication({ logger });
    await app.listen(0, '127.0.0.1');
    url = `http://127.0.0.1:${(app.getHttpServer().address() as AddressInfo).port}/health`;
    log.length = 0;
  }

  async function check(
    options: Record<string, string> = {},
  ): Promise<{ status: number; text: string; locks: Record<string, unknown> }> {
    const query = new URLSearchParams({ timeout: '20s', ...options }).toString();
    const response = await fetch(`${url}?${query}`, { headers: { connection: 'close' } });
    const text = await response.text();
    return { status: response.status, text, locks: JSON.parse(text).details?.locks };
  }

  const up = (backend: string) => ({ status: 'up', backend, responseTime: expect.any(Number) });
  const down = (backend: string, reason: unknown) => ({ ...up(backend), status: 'down', reason });

  it('stays up when the store refuses writes, as the guide warns', async () => {
    await start({ store: redis() });
    const admin = new Redis(server.url, { password: PASSWORD });
    await admin.config('SET', 'maxmemory', 1).finally(() => admin.disconnect());
    await expect(app.get(LockService).acquire('key', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(await check()).toMatchObject({ status: 200 });
  });

  it('is up while every store responds, down during an outage of one, and up again afterwards', async () => {
    await start({ stores: { default: memoryStore(), jobs: redis() } });
    expect(await check()).toMatchObject({
      status: 200,
      locks: { status: 'up', stores: { default: up('memory'), jobs: up('redis') } },
    });
    await server.kill();
    const broken = await check(BRIEF);
    expect(broken).toMatchObject({
      status: 503,
      locks: {
        status: 'down',
        stores: { default: up('memory'), jobs: down('redis', expect.stringMatching(/^[A-Z_]+$/)) },
      },
    });
    // The response must not reveal internal details.
    for (const secret of [PASSWORD, String(server.port), '127.0.0.1']) expect(broken.text).not.toContain(secret);
    await check(BRIEF);

    await server.run();
    await until(async () => (await check()).status === 200);
    expect((await check()).locks).toMatchObject({ status: 'up' });
    const lines = log.filter((line) => line.includes('LockHealthIndicator'));
    expect(lines).toEqual([
      expect.stringMatching(/^The store "jobs" is down: .+/),
      expect.stringMatching(/^The store "jobs" is up again\./),
    ]);
    expect(lines.join()).not.toContain(PASSWORD);
  });

  it('does not send the message of an error that has no code', async () => {
    const store = memoryStore();
    await start({ store });
    store.inspect = () => Promise.reject(new Error(PASSWORD));
    expect((await check()).locks).toMatchObject({ stores: { default: down('memory', 'UNAVAILABLE') } });
  });

  it('checks only the named store', async () => {
    await start({ stores: { default: memoryStore(), jobs: redis() } });
    await server.kill();
    expect(await check({ store: 'default' })).toMatchObject({
      status: 200,
      locks: { stores: { default: up('memory') } },
    });
    expect((await check({ ...BRIEF, store: 'jobs' })).status).toBe(503);
    expect((await check({ store: 'other' })).status).toBe(500);
  });

  it('times out on a store that does not respond', async () => {
    const store = redis(3_600_000);
    await start({ store });
    await server.pause();
    const silent = await check(BRIEF);
    expect(silent).toMatchObject({
      status: 503,
      locks: { status: 'down', stores: { default: down('redis', 'TIMEOUT') } },
    });
    server.resume();
  });

  it('checks a store that is not open yet, and none when locking is disabled', async () => {
    await server.kill();
    await start({ store: redis(), lazyConnect: true });
    expect((await check(BRIEF)).status).toBe(503);
    await server.run();
    await until(async () => (await check()).status === 200);
    expect((await check()).status).toBe(200);
    await app.close();
    await server.kill();
    await start({ store: redis(), enabled: false });
    expect(await check()).toMatchObject({ status: 200, locks: { status: 'up', enabled: false, stores: {} } });
  });

  it('accepts any store name when locking is disabled', async () => {
    await start({ enabled: false });
    expect(await check({ store: 'archive' })).toMatchObject({ status: 200, locks: { status: 'up', enabled: false } });
  });

  it('inspects a key without locking it', async () => {
    const store = memoryStore();
    const acquire = store.acquire.bind(store);
    let taken = 0;
    store.acquire = (request) => {
      taken += 1;
      return acquire(request);
    };
    await start({ store });
    expect((await check()).status).toBe(200);
    expect(taken).toBe(0);
  });

  it('rejects unknown options', async () => {
    await start({ store: memoryStore() });
    const health = app.get(LockHealthIndicator);
    await expect(health.pingCheck('locks', { wait: 1 } as never)).rejects.toThrow(/no option "wait"/);
    await expect(health.pingCheck('locks', { timeout: 0 })).rejects.toThrow(/timeout is 0/);
    await expect(health.pingCheck('locks', { store: 'x' })).rejects.toThrow(/no store 'x'; the module has "default"/);
  });
});
