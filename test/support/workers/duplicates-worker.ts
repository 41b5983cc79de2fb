import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { setTimeout as sleep } from 'node:timers/promises';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/index.js';
import { answerCalls } from './answer-calls.js';
import type { Duplicates, DuplicatesWorkerConfig } from './duplicates-worker.process.js';

const config = JSON.parse(process.argv[2]!) as DuplicatesWorkerConfig;

@Module({ imports: [IdempotencyModule.forRoot({ records: redisRecords({ url: config.redis }) })] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
const idempotency = app.get(IdempotencyService);
answerCalls({
  async callAtOnce(key: string, calls: number, duration: number): Promise<Duplicates> {
    const ended: number[] = [];
    const body = async () => {
      await sleep(duration);
      ended.push(Date.now());
    };
    await Promise.all(Array.from({ length: calls }, () => idempotency.run(key, body)));
    return { ended, lastAnswerAt: Date.now() };
  },
  stop: () => app.close(),
});
