// An application with default options, a job that outlasts any shutdown, and a route that takes no lock.
import 'reflect-metadata';
import { Controller, Get, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule } from '@nestjs/schedule';
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { LockModule, OnOneInstance } from '../../../lib/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly url: string;
  readonly port: number;
  /** The file to which it appends one line for each step. */
  readonly log: string;
}

const { url, port, log } = JSON.parse(process.argv[2]!) as Config;
const record = (step: string): void => appendFileSync(log, `${step}\n`);

@Injectable()
class Reports {
  @Cron(CronExpression.EVERY_SECOND)
  @OnOneInstance('report')
  async schedule(): Promise<void> {
    await this.build('daily');
  }

  @Idempotent('report:<name>')
  async build(name: string): Promise<void> {
    record(`building ${name}`);
    await sleep(60_000);
  }

  onModuleDestroy(): void {
    record('onModuleDestroy');
  }

  onApplicationShutdown(): void {
    record('onApplicationShutdown');
  }
}

@Controller()
class Pages {
  @Get()
  async show(): Promise<void> {
    record('request');
    await sleep(200);
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ store: redisStore({ url }) }),
    IdempotencyModule.forRoot({ records: redisRecords({ url }) }),
  ],
  controllers: [Pages],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: false });
await app.enableShutdownHooks().listen(port, '127.0.0.1');
answerCalls({});
