// One instance of an application with an HTTP server and a BullMQ worker. It shuts down on SIGTERM.
import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Get, Inject, Injectable, Module, Param, type BeforeApplicationShutdown } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Job } from 'bullmq';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { DistributedLock, LockModule } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly connection: { readonly host: string; readonly port: number; readonly password: string };
  readonly port: number;
  /** Whether the application uses the package. */
  readonly isLocked: boolean;
}

/** How long the instance keeps serving after the signal, as it would until its load balancer has noticed. */
const DRAIN_MS = 500;

const { connection, port, isLocked } = JSON.parse(process.argv[2]!) as Config;
const data = new Redis(connection);
const Locked = (key: string): MethodDecorator =>
  isLocked ? (DistributedLock(key) as MethodDecorator) : () => undefined;

async function increment(account: string): Promise<void> {
  const balance = Number(await data.hget('balances', account));
  await sleep(5);
  await data.hset('balances', account, balance + 1);
}

@Injectable()
class Accounts implements BeforeApplicationShutdown {
  @Locked('account:<account>')
  deposit(account: string): Promise<void> {
    return increment(account);
  }

  beforeApplicationShutdown(): Promise<void> {
    return sleep(DRAIN_MS);
  }
}

@Controller()
class Deposits {
  @Inject(Accounts) private readonly accounts!: Accounts;

  @Get('handler/:account')
  @Locked('account:<account>')
  byHandler(@Param('account') account: string): Promise<void> {
    return increment(account);
  }

  @Get('service/:account')
  byService(@Param('account') account: string): Promise<void> {
    return this.accounts.deposit(account);
  }
}

@Processor('deposits', { concurrency: 5 })
class DepositProcessor extends WorkerHost {
  @Locked('account:<job.data>')
  override process(job: Job<string>): Promise<void> {
    return increment(job.data);
  }
}

const url = `redis://:${connection.password}@${connection.host}:${connection.port}`;

@Module({
  imports: [
    ...(isLocked ? [LockModule.forRoot({ store: redisStore({ url }), wait: '1m' })] : []),
    BullModule.forRoot({ connection }),
    BullModule.registerQueue({ name: 'deposits' }),
  ],
  controllers: [Deposits],
  providers: [Accounts, DepositProcessor],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
await app.enableShutdownHooks().listen(port, '127.0.0.1');
answerCalls({});
