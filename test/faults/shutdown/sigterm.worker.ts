// An application as `nest new` leaves it, without enableShutdownHooks(). It appends a line to a file for each step.
import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Get, Inject, Injectable, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { Job } from 'bullmq';
import { appendFileSync, existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import {
  createLockService,
  DistributedLock,
  keepLocks,
  LeaderElection,
  LockModule,
  LockService,
  OnOneInstance,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly url: string;
  readonly port: number;
  readonly log: string;
  readonly options?: Pick<LockModuleOptions, 'shutdownTimeout' | 'drainOnSigterm'>;
  readonly with?: readonly Extra[];
}

type Extra = keyof typeof EXTRAS | 'leader' | 'cron' | 'queue' | 'hooks' | 'listener' | 'signal-exit' | 'signal-exit3';

const { url, port, log, options, with: extras = [] } = JSON.parse(process.argv[2]!) as Config;
const record = (step: string): void => appendFileSync(log, `${step}\n`);

/** Lasts until the test has created a file. */
async function work(name: string, then?: () => unknown): Promise<string> {
  record(`${name} starts`);
  while (!existsSync(`${log}.go`)) await sleep(10);
  await then?.();
  record(`${name} ends`);
  return name;
}

@Injectable()
class Payments {
  @Inject(EventEmitter2) readonly events!: EventEmitter2;

  @Idempotent('charge:<id>')
  charge(id: string): Promise<string> {
    return work(`charge ${id}`, () => this.book(id));
  }

  @DistributedLock('booking:<id>')
  async book(id: string): Promise<void> {
    record(`booked ${id}`);
  }

  @Idempotent('mail:<id>')
  async mail(id: string): Promise<void> {
    record(`mailed ${id}`);
  }

  @OnEvent('paid')
  async onPaid(id: string): Promise<void> {
    await sleep(50);
    await this.book(id);
  }

  @DistributedLock('account:<account>')
  async deposit(account: string, id: string): Promise<void> {
    record(`deposit ${id} starts`);
    await sleep(40);
    await this.mail(`${account}-${id}`);
    record(`deposit ${id} ends`);
  }

  onModuleDestroy(): void {
    record('onModuleDestroy');
  }
}

@Controller()
class Routes {
  @Inject(Payments) private readonly payments!: Payments;

  @Post('orders/:id')
  @Idempotent('order:<id>', { scope: 'global' })
  @DistributedLock('order:<id>')
  order(@Param('id') id: string): Promise<string> {
    return this.payments.charge(id);
  }

  @Post('deposits/:account/:id')
  deposit(@Param('account') account: string, @Param('id') id: string): Promise<void> {
    record(`deposit ${id} arrives`);
    return this.payments.deposit(account, id);
  }

  @Get('health')
  health(): string {
    return 'up';
  }
}

@Processor('deposits', { concurrency: 4 })
class Deposits extends WorkerHost {
  @Inject(Payments) private readonly payments!: Payments;
  @Inject(LockService) private readonly locks!: LockService;

  override async process({ id, name, data }: Job<string>): Promise<void> {
    await using _ = name === 'manual' ? await this.locks.acquire(`message:${id}`) : null;
    await sleep(name === 'manual' ? 30 : 0);
    await this.payments.deposit(data, id!);
  }
}

@Injectable()
@LeaderElection('leader')
class Leader {
  @Inject(Payments) private readonly payments!: Payments;

  onLeadershipAcquired(): void {
    record('leads');
  }

  onLeadershipLost(): Promise<void> {
    return this.payments.book('by the leader');
  }
}

@Injectable()
class Reports {
  @Cron('* * * * * *')
  @OnOneInstance('report')
  report(): Promise<string> {
    return work('report');
  }
}

const only = <T>(extra: Extra, ...items: T[]): T[] => (extras.includes(extra) ? items : []);

@Module({
  imports: [
    ScheduleModule.forRoot(),
    EventEmitterModule.forRoot(),
    LockModule.forRoot({ store: redisStore({ url }), ...options }),
    IdempotencyModule.forRoot({ records: redisRecords({ url }), shutdownTimeout: options?.shutdownTimeout }),
    ...only('queue', BullModule.forRoot({ connection: { url } }), BullModule.registerQueue({ name: 'deposits' })),
  ],
  controllers: [Routes],
  providers: [Payments, ...only('leader', Leader), ...only('cron', Reports), ...only('queue', Deposits)],
})
class AppModule {}

@Module({ imports: [LockModule.forRoot({ store: redisStore({ url, prefix: 'second' }) })] })
class SecondModule {}

const EXTRAS = {
  application: async () =>
    (await NestFactory.createApplicationContext(SecondModule, { logger: false })).get(LockService),
  standalone: () => createLockService({ store: redisStore({ url, prefix: 'second' }), logger: false }),
};

for (const name of ['signal-exit', 'signal-exit3'] as const) {
  if (!extras.includes(name)) continue;
  const exported = createRequire(import.meta.url)(name) as typeof import('signal-exit').onExit &
    typeof import('signal-exit');
  (exported.onExit ?? exported)((_, signal) => record(`${name} sees ${signal}`));
}
if (extras.includes('listener'))
  process.once('SIGTERM', () => record(`${process.listenerCount('SIGTERM')} other listeners`));

const app = await NestFactory.create(AppModule, { logger: false });
if (extras.includes('hooks')) app.enableShutdownHooks();
await app.listen(port, '127.0.0.1');
const [locks, payments] = [app.get(LockService), app.get(Payments)];
const second = await EXTRAS[extras[0] as keyof typeof EXTRAS]?.();

/** Each does `then` at the end of its work. */
const CALLS = {
  withLock: (name: string, then: () => unknown) => locks.withLock(name, { wait: '1m' }, () => work(name, then)),
  async acquire(name: string, then: () => unknown) {
    await using _ = await locks.acquire(name);
    await work(name, then);
  },
  async resume(name: string, then: () => unknown) {
    await using _ = await locks.resume(handles.shift()!);
    await work(name, then);
  },
  transaction: (name: string, then: () => unknown) =>
    keepLocks(() => locks.withLock(name, () => undefined).then(() => work(name, then))),
  idempotent: (name: string) => payments.charge(name),
  runJob: (name: string, then: () => unknown) => locks.runJob(name, { tick: new Date() }, () => work(name, then)),
  durableJob: (name: string, then: () => unknown) =>
    locks.runJob(name, { tick: new Date(), retries: 1 }, () => work(name, then)),
  campaign: (name: string, then: () => unknown) => locks.campaign(name, () => work(name, then)),
  event: (name: string) => locks.withLock(name, () => work(name, () => payments.events.emit('paid', name))),
  second: (name: string, then: () => unknown) => second.withLock(name, () => work(name, then)),
};
const handles: string[] = [];

const commands = {
  /** Returns without waiting for the call. */
  async begin(kind: keyof typeof CALLS, name: string): Promise<void> {
    CALLS[kind](name, () => payments.book(name)).then(
      () => record(`${name} returns`),
      (error: unknown) => record(`${name} fails: ${String(error)}`),
    );
  },
  /** Collects the garbage while a second acquire() is pending under a first. */
  async acquireTwice(): Promise<void> {
    locks.on('leaked', ({ key }) => record(`${key} has leaked`));
    void CALLS.acquire('first', () => locks.acquire('second'));
    setInterval(() => gc!(), 100);
  },
  /** Sends them itself, so that a busy machine cannot part them. */
  async signalTwice(): Promise<void> {
    for (let count = 0; count < 2; count += 1) process.kill(process.pid, 'SIGTERM');
  },
  async detach(key: string): Promise<void> {
    handles.push(await locks.withLock(key, (lock) => lock.detach()));
  },
  async close(): Promise<number> {
    await app.close();
    return process.listenerCount('SIGTERM');
  },
};
export type Commands = typeof commands;
answerCalls(commands);
