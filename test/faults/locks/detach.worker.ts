// A BullMQ worker that resumes the lock in the data of each job.
import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Job } from 'bullmq';
import { LockModule, LockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { Gate } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

const { url, port } = JSON.parse(process.argv[2]!) as { url: string; port: number };
const work = new Gate();

@Processor('exports')
class ExportProcessor extends WorkerHost {
  @Inject(LockService) private readonly locks!: LockService;

  override async process({ data }: Job<{ handle: string }>): Promise<boolean> {
    const lock = await this.locks.resume(data.handle);
    await lock.extend('1h');
    await work.pass();
    return lock.release();
  }
}

@Module({
  imports: [
    LockModule.forRoot({
      store: redisStore({ url, commandTimeout: '10s', connectTimeout: '30s' }),
      instance: 'worker',
    }),
    BullModule.forRoot({ connection: { host: '127.0.0.1', port } }),
    BullModule.registerQueue({ name: 'exports' }),
  ],
  providers: [ExportProcessor],
})
class WorkerModule {}

const app = await NestFactory.createApplicationContext(WorkerModule, { logger: ['error'] });

const commands = {
  untilWorking: () => work.reached,
  finishWork: async () => work.open(),
  stop: () => app.close(),
};
export type Commands = typeof commands;
answerCalls(commands);
