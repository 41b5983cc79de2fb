// Each major version of Nest has its own order of hooks, and comes with another version of @nestjs/schedule and cron.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { LockModule, LockService, OnOneInstance } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

const SCHEDULES = { cron: Cron('* * * * * *'), interval: Interval(200), timeout: Timeout(200) };

class Jobs {}
for (const [name, schedule] of Object.entries(SCHEDULES)) {
  const descriptor = { value: async () => 'ran', configurable: true, writable: true };
  for (const decorator of [OnOneInstance(name), schedule]) decorator(Jobs.prototype, name, descriptor);
  Object.defineProperty(Jobs.prototype, name, descriptor);
}

const store = memoryStore({ singleProcess: true });
const ticks = [];
const skipped = new Set();

async function start(order) {
  class AppModule {}
  Module({ imports: order([ScheduleModule.forRoot(), LockModule.forRoot({ store })]), providers: [Jobs] })(AppModule);
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'], abortOnError: false });
  const locks = app.get(LockService);
  locks.on(
    'jobStarted',
    ({ key, scheduledAt }) => scheduledAt && ticks.push(key === 'timeout' ? key : `${key} ${scheduledAt}`),
  );
  locks.on('jobSkipped', ({ key, reason }) => reason === 'claimed' && skipped.add(key));
  return app;
}

const apps = [await start((modules) => modules), await start((modules) => modules.reverse())];
const cronJobs = apps.flatMap((app) => [...app.get(SchedulerRegistry).getCronJobs().values()]);
const deadline = AbortSignal.timeout(30_000);
while (skipped.size < Object.keys(SCHEDULES).length && !deadline.aborted) {
  // `cron` 3 stops a job for good if a tick passes while it computes its timeout. This has no effect on a running job.
  for (const job of cronJobs) job.start();
  await sleep(50);
}
assert.deepEqual(skipped, new Set(Object.keys(SCHEDULES)));
for (const name of Object.keys(SCHEDULES)) {
  assert.deepEqual(await Promise.all(apps.map((app) => app.get(Jobs)[name]())), ['ran', 'ran']);
}
assert.deepEqual(ticks, [...new Set(ticks)]);
for (const app of apps) await app.close();
