// One of several processes that schedule the same job.
import 'reflect-metadata';
import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { appendFileSync } from 'node:fs';
import { LockModule, LockService, OnOneInstance } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  /** Of Redis or PostgreSQL. */
  readonly url: string;
  /** The file to which all workers append one {@link JobCall} per line. */
  readonly log: string;
  /** The error of the worker's wall clock, in ms. */
  readonly skew: number;
}

export interface JobCall {
  readonly pid: number;
  readonly tick: number;
  /** `ran`, or the reason for skipping. */
  readonly outcome: string;
}

export type Commands = typeof commands;

const { url, log, skew } = JSON.parse(process.argv[2]!) as Config;
const store = url.startsWith('redis:') ? redisStore({ url }) : postgresStore({ connection: url });

const trueNow = Date.now;
Date.now = () => trueNow() + skew;
globalThis.Date = new Proxy(Date, {
  construct: (target, args) => Reflect.construct(target, args.length > 0 ? args : [Date.now()]) as Date,
});

function record(tick: number | undefined, outcome: string): void {
  appendFileSync(log, `${JSON.stringify({ pid: process.pid, tick, outcome })}\n`);
}

@Injectable()
class Reports {
  private tick: number | undefined;

  constructor(@Inject(LockService) locks: LockService) {
    locks.on('jobStarted', ({ scheduledAt }) => (this.tick = scheduledAt));
    locks.on('jobSkipped', ({ scheduledAt, reason }) => record(scheduledAt, reason));
  }

  // With waitForCompletion, stopping the schedule waits for the call in flight.
  @Cron(CronExpression.EVERY_SECOND, { name: 'report', waitForCompletion: true })
  @OnOneInstance('report')
  async report(): Promise<void> {
    record(this.tick, 'ran');
  }
}

@Module({
  imports: [ScheduleModule.forRoot(), LockModule.forRoot({ store, shutdownTimeout: '1m' })],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const commands = {
  stopSchedule: async () => app.get(SchedulerRegistry).getCronJob('report').stop(),
  stop: () => app.close(),
};
answerCalls(commands);
