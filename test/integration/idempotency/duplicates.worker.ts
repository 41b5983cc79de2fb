import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export type Commands = typeof commands;

const url = JSON.parse(process.argv[2]!) as string;

@Module({ imports: [IdempotencyModule.forRoot({ records: redisRecords({ url }) })] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
const idempotency = app.get(IdempotencyService);
const commands = {
  /** Returns the result of each call. A run takes `duration` ms, and has a unique result. */
  async callAtOnce(key: string, calls: number, duration: number): Promise<string[]> {
    const body = () => sleep(duration, randomUUID());
    return Promise.all(Array.from({ length: calls }, () => idempotency.run(key, body)));
  },
  stop: () => app.close(),
};
answerCalls(commands);
