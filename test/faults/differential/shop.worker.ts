// One application, with or without the package. It appends a line to a file for each piece of work that it has done.
import 'reflect-metadata';
import { BullModule, BullRegistrar, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Inject, Injectable, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import type { Job } from 'bullmq';
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly hasPackage: boolean;
  readonly platform: 'express' | 'fastify';
  readonly url: string;
  readonly httpPort: number;
  readonly tcpPort: number;
  readonly log: string;
  /** The work with the ID `slow` lasts until this file exists. */
  readonly release: string;
}

const WORK_MS = 10;

const { hasPackage, platform, url, httpPort, tcpPort, log, release } = JSON.parse(process.argv[2]!) as Config;

/** Without the package, none of its code is loaded. */
async function loadPackage() {
  if (!hasPackage) return { imports: [], Locked: (): MethodDecorator => () => undefined };
  const { DistributedLock, LockModule } = await import('../../../lib/index.js');
  const { redisStore } = await import('../../../lib/stores/redis/store/index.js');
  // The test ends the slow work by a count, so that a busy machine changes no outcome.
  const store = redisStore({ url, commandTimeout: '20s' });
  return { imports: [LockModule.forRoot({ store, shutdownTimeout: '1m' })], Locked: DistributedLock };
}
const { imports, Locked } = await loadPackage();

async function work(kind: string, id: string): Promise<string> {
  appendFileSync(log, `${kind} ${id} starts\n`);
  do await sleep(WORK_MS);
  while (id === 'slow' && !existsSync(release));
  appendFileSync(log, `${kind} ${id} ends\n`);
  return id;
}

@Controller()
class Orders {
  @Post('plain/:id')
  plainRequest(@Param('id') id: string): Promise<string> {
    return work('plain request', id);
  }

  @Post('locked/:id')
  @Locked('request:<id>')
  lockedRequest(@Param('id') id: string): Promise<string> {
    return work('locked request', id);
  }

  @MessagePattern('plain')
  plainMessage(@Payload() id: string): Promise<string> {
    return work('plain message', id);
  }

  @MessagePattern('locked')
  @Locked('message:<id>')
  lockedMessage(@Payload() id: string): Promise<string> {
    return work('locked message', id);
  }
}

@Processor('sales', { concurrency: 4 })
class Sales extends WorkerHost {
  @Inject(EventEmitter2) private readonly events!: EventEmitter2;
  emitted = 0;

  override async process({ name }: Job): Promise<void> {
    this.events.emit('sold', await work('job', name));
    this.emitted += 1;
  }
}

@Injectable()
class Points {
  granted = 0;

  @OnEvent('sold')
  @Locked('points:<id>')
  async grant(id: string): Promise<void> {
    await work('event', id);
    this.granted += 1;
  }
}

@Module({
  imports: [
    ...imports,
    EventEmitterModule.forRoot(),
    BullModule.forRoot({ connection: { url }, extraOptions: { manualRegistration: true } }),
    BullModule.registerQueue({ name: 'sales' }),
  ],
  controllers: [Orders],
  providers: [Sales, Points],
})
class AppModule {}

const adapter = platform === 'express' ? new ExpressAdapter() : new FastifyAdapter();
const app = await NestFactory.create(AppModule, adapter, { logger: ['error'] });
app.connectMicroservice({ transport: Transport.TCP, options: { host: '127.0.0.1', port: tcpPort } });
await app.startAllMicroservices();
await app.listen(httpPort, '127.0.0.1');

const commands = {
  async startWorker(): Promise<void> {
    app.get(BullRegistrar).register();
  },
  /** Waits for its jobs and their events. */
  async stopWorker(): Promise<void> {
    await app.get(Sales).worker.close();
    await until(() => app.get(Points).granted === app.get(Sales).emitted);
  },
  async ping(): Promise<void> {},
};
export type Commands = typeof commands;
answerCalls(commands);
