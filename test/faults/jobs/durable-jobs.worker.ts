// One of several processes that schedule the same durable job.
import 'reflect-metadata';
import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule } from '@nestjs/schedule';
import { appendFileSync } from 'node:fs';
import { LockModule, LockService, OnOneInstance } from '../../../lib/index.js';
import { Gate } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import { createStore, type StoreConfig } from '../suite/stores.js';

export interface Config {
  readonly store: StoreConfig;
  /** The file to which all workers append one {@link Run} per line. */
  readonly log: string;
}

export interface Run {
  readonly scheduledAt: number;
  readonly attempt: number;
  readonly outcome: 'succeeded' | 'threw' | 'hung';
}

export type Commands = typeof commands;

const config = JSON.parse(process.argv[2]!) as Config;
let hang: Gate | undefined;

@Injectable()
class Settlement {
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  @Cron(CronExpression.EVERY_SECOND)
  @OnOneInstance({ key: 'settle', catchUp: '10m', retries: 5, retryDelay: '50ms' })
  async settle(): Promise<void> {
    const tick = this.locks.currentTick()!;
    const throws = tick.attempt === 1 && tick.scheduledAt % 3_000 === 0;
    const outcome = hang ? 'hung' : throws ? 'threw' : 'succeeded';
    appendFileSync(config.log, `${JSON.stringify({ ...tick, outcome })}\n`);
    await hang?.pass();
    if (throws) throw new Error('the bank is down');
  }
}

const store = await createStore(config.store);
// The longest name, which MySQL cuts off in the label of a cursor.
const instance = `${process.pid} `.padEnd(200, '茶');
@Module({
  imports: [ScheduleModule.forRoot(), LockModule.forRoot({ store, instance, ttl: '3s' })],
  providers: [Settlement],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: false });
await app.listen(0, '127.0.0.1');
const commands = {
  /** Resolves when a run of this process has begun to hang. */
  hang: () => (hang = new Gate()).reached,
  stop: () => app.close(),
};
answerCalls(commands);
