// One of several processes with the same job, which one of them has.
import 'reflect-metadata';
import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule } from '@nestjs/schedule';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockModule, LockService, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/index.js';
import { answerCalls } from './answer-calls.js';
import { JOB_RUNS, JOB_TTL, type JobRun, type JobWorkerConfig } from './job-worker.process.js';

const config = JSON.parse(process.argv[2]!) as JobWorkerConfig;
const redis = new Redis(config.redis);

@Injectable()
class Reports {
  @Inject(LockService) private readonly locks!: LockService;

  @Cron(CronExpression.EVERY_SECOND)
  @OnOneInstance({ key: 'report', ttl: JOB_TTL })
  @WithoutOverlapping()
  async report(): Promise<void> {
    // A timer may fire slightly early, or very late.
    const run: JobRun = { tick: Math.floor((Date.now() + 20) / 1_000), pid: process.pid, at: Date.now() };
    await sleep(20);
    // What was paused in the middle of a run has lost the job.
    if (this.locks.current()?.held) await redis.rpush(JOB_RUNS, JSON.stringify(run));
  }
}

@Module({
  imports: [ScheduleModule.forRoot(), LockModule.forRoot({ store: redisStore({ url: config.redis }) })],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
answerCalls({
  async stop() {
    await app.close();
    await redis.quit();
  },
});
