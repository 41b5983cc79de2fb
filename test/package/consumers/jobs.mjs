// Each major version of Nest has its own order of hooks, and comes with another version of @nestjs/schedule and cron.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { LockModule, LockService, OnOneInstance } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

const SCHEDULES = { cron: Cron('* * * * * *'), interval: Interval(200), timeout: Timeout(200) };

class Jobs {}
for (const [name, schedule] of Object.entries(SCHEDULES)) {
  const descriptor = { value: async () => 'ran', configurable: true, writable: true };
  for (const decorator of [OnOneInstance(name), schedule]) decorator(Jobs.prototype, name, descriptor);
  Object.defineProperty(Jobs.prototype, name, descriptor);
}

const store = memoryStore();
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
while (skipped.size < 3) await sleep(50);
for (const name of Object.keys(SCHEDULES)) {
  assert.deepEqual(await Promise.all(apps.map((app) => app.get(Jobs)[name]())), ['ran', 'ran']);
}
assert.deepEqual(ticks, [...new Set(ticks)]);
for (const app of apps) await app.close();
