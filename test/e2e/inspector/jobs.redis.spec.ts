import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, LockService, OnOneInstance } from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import type { LocksPage } from '../../../lib/inspector/inspector-state.js';
import { InspectorService } from '../../../lib/inspector/inspector.service.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

const JOBS = Array.from({ length: 25 }, (_, index) => `job-${index}`);
const providers = JOBS.map((key) => {
  @Injectable()
  class Job {
    @Cron('* * * * * *')
    @OnOneInstance(key)
    async run(): Promise<void> {}
  }
  return Job;
});

let server: RedisServer;
const apps: TestingModule[] = [];
/** The instance that started each tick, by job and scheduled time. */
const runners = new Map<string, string>();
const locks = (): LockService => apps[0]!.get(LockService);

beforeAll(async () => {
  server = await RedisServer.start();
  for (const instance of ['a', 'b']) {
    const lockModule = LockModule.forRoot({
      store: redisStore({ url: server.url, commandTimeout: '10s' }),
      instance,
      shutdownTimeout: 0,
    });
    const imports = [
      ScheduleModule.forRoot(),
      lockModule,
      LockInspectorModule.forRoot({ guard: { canActivate: () => true }, showKeys: true }),
    ];
    const app = await Test.createTestingModule({ imports, providers }).setLogger(silent).compile();
    app.get(LockService).on('jobStarted', ({ key, scheduledAt }) => runners.set(`${key} ${scheduledAt}`, instance));
    apps.push(await app.init());
  }
  for (let order = 0; order < 20; order += 1) await locks().acquire(`order:${order}`);
  // The first instance may have run several ticks before the second one started.
  const seen = new Set<string>();
  const second = apps[1]!.get(LockService);
  second.on('jobStarted', ({ key }) => seen.add(key));
  second.on('jobSkipped', ({ key, reason }) => reason === 'claimed' && seen.add(key));
  await until(() => seen.size === JOBS.length);
});

afterAll(async () => {
  await Promise.all(apps.map((app) => app.close()));
  await server.stop();
});

it('lists every lock, however many claims there are', async () => {
  const keys = (await locks().list({ limit: 20 })).map(({ key }) => key);
  expect(keys).toEqual(Array.from({ length: 20 }, () => expect.stringMatching(/^order:/)));
});

it('shows each job once, with its ticks and its instance', async () => {
  const before = Date.now();
  const state = await apps[1]!.get(InspectorService).state({ store: 'default', prefix: '', order: 'age', page: 0 });
  expect((state.locks as LocksPage).total).toBe(20);

  const { jobs } = state;
  expect(jobs.map(({ name }) => name)).toEqual(JOBS);
  for (const { name, lastTick, nextTick } of jobs) {
    await until(() => runners.has(`${name} ${lastTick!.time}`));
    // The claim of a tick that has just fired may still be in flight.
    if (lastTick!.outcome !== 'due') expect(lastTick!.instance).toBe(runners.get(`${name} ${lastTick!.time}`));
    expect(nextTick).toBeGreaterThanOrEqual(before);
  }
});
