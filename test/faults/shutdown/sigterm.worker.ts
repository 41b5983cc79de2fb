// An application as `nest new` leaves it, without enableShutdownHooks(). It appends a line to a file for each step.
import 'reflect-metadata';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Get, Inject, Injectable, Module, Param, Post, Sse } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Transport } from '@nestjs/microservices';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { Job } from 'bullmq';
import { CronJob } from 'cron';
import cluster from 'node:cluster';
import { hasSubscribers } from 'node:diagnostics_channel';
import { appendFileSync, existsSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { concat, NEVER, Observable, of } from 'rxjs';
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
import { block } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly url: string;
  readonly port: number;
  /** For the further server of an extra. */
  readonly otherPort: number;
  readonly log: string;
  readonly options?: Pick<LockModuleOptions, 'shutdownTimeout' | 'drainOnSigterm'>;
  readonly with?: readonly Extra[];
}

type Extra =
  | keyof typeof EXTRAS
  | keyof typeof SERVERS
  | 'leader'
  | 'cron'
  | 'queue'
  | 'migration'
  | 'hooks'
  | 'listener'
  | 'signal-exit'
  | 'signal-exit3';

const { url, port, otherPort, log, options, with: extras = [] } = JSON.parse(process.argv[2]!) as Config;
const record = (step: string): void => appendFileSync(log, `${step}\n`);
const warn = (line: string): void => appendFileSync(`${log}.warnings`, `${line}\n`);

writeFileSync(`${log}.pid`, String(process.pid));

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

/** Stands for the consumer of any other broker. */
@Injectable()
class Consumer {
  @Inject(Payments) private readonly payments!: Payments;
  private isStopped = false;
  private readonly loops: Promise<void>[] = [];

  start(account: string, gap: number): void {
    const consume = async (): Promise<void> => {
      for (let count = 0; !this.isStopped; count += 1) {
        await this.payments.deposit(account, `${account}-${count}`);
        if (gap > 0) await sleep(gap);
      }
    };
    this.loops.push(consume());
  }

  async onModuleDestroy(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.loops);
  }
}

@Injectable()
class Migration {
  @DistributedLock('migration')
  async onModuleInit(): Promise<void> {
    await work('migration');
  }

  /** Keeps the process alive for long enough to see what the start-up opens. */
  onApplicationBootstrap(): void {
    void this.seed();
  }

  @DistributedLock('seed')
  async seed(): Promise<void> {
    record('seed starts');
    await new Promise(() => undefined);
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

  /** Takes no lock, and outlasts the calls by more than their time to reply. */
  @Post('exports')
  export(): Promise<string> {
    return work('export', () => sleep(1_000));
  }

  @Sse('feed')
  feed(): Observable<string> {
    return concat(of('hello'), NEVER);
  }

  @Sse('locked-feed')
  @DistributedLock('feed')
  lockedFeed(): Observable<string> {
    return this.feed();
  }
}

@Processor('deposits', { concurrency: 4 })
class Deposits extends WorkerHost {
  @Inject(Payments) private readonly payments!: Payments;
  @Inject(LockService) private readonly locks!: LockService;

  override async process({ id, name, data }: Job<string>): Promise<void> {
    if (name === 'slow') return void (await work(`job ${id}`, () => sleep(1_000)));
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
  providers: [
    Payments,
    Consumer,
    ...only('migration', Migration),
    ...only('leader', Leader),
    ...only('cron', Reports),
    ...only('queue', Deposits),
  ],
})
class AppModule {}

@Module({ imports: [LockModule.forRoot({ store: redisStore({ url, prefix: 'second' }) })] })
class SecondModule {}

const EXTRAS = {
  application: async () =>
    (await NestFactory.createApplicationContext(SecondModule, { logger: false })).get(LockService),
  standalone: () => createLockService({ store: redisStore({ url, prefix: 'second' }), logger: false }),
};

const host = '127.0.0.1';
const SERVERS = {
  http: () => createHttpServer((_, response) => response.end('up')).listen(otherPort, host),
  http2: () =>
    createHttp2Server(
      (_, response) => void work('stream', () => sleep(1_000)).then((name) => response.end(name)),
    ).listen(otherPort, host),
  microservice: () =>
    app
      .connectMicroservice({ transport: Transport.TCP, options: { host, port: otherPort, retryAttempts: 5 } })
      .listen(),
  socket: () => createHttpServer((_, response) => response.end('up')).listen(`${log}.sock`),
  tunnel: () => createServer((socket) => socket.end()).listen(otherPort, host),
};

for (const name of ['signal-exit', 'signal-exit3'] as const) {
  if (!extras.includes(name)) continue;
  const exported = createRequire(import.meta.url)(name) as typeof import('signal-exit').onExit &
    typeof import('signal-exit');
  (exported.onExit ?? exported)((_, signal) => record(`${name} sees ${signal}`));
}
if (extras.includes('listener'))
  process.once('SIGTERM', () => record(`${process.listenerCount('SIGTERM')} other listeners`));

const app = await NestFactory.create(AppModule, { logger: { log: () => undefined, warn, error: warn } });
if (extras.includes('hooks')) app.enableShutdownHooks();
// So that only the drain closes an idle connection.
app.getHttpServer().keepAliveTimeout = 0;
app.getHttpServer().on('close', () => record('the server closes'));
await SERVERS[extras[0] as keyof typeof SERVERS]?.();
await app.listen(port, host);
const [locks, payments] = [app.get(LockService), app.get(Payments)];
const second = await EXTRAS[extras[0] as keyof typeof EXTRAS]?.();

/** Each does `then` at the end of its work. */
const CALLS = {
  withLock: (name: string, then: () => unknown) =>
    locks.withLock(name, { wait: '1m' }, ({ signal }) => {
      signal.addEventListener('abort', () => record(`${name} is interrupted`));
      return work(name, then);
    }),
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
  cronJob: (name: string) => {
    const job = CronJob.from({ cronTime: '* * * * * *', onTick: () => undefined });
    job.lastExecution = new Date();
    return locks.runJob(name, { tick: job }, () => work(name));
  },
  blocking: (name: string) =>
    locks.withLock(name, async () => {
      for (;;) {
        record(`${name} writes`);
        await sleep(1);
        block(1_500);
      }
    }),
  minHold: (name: string) => locks.withLock(name, { minHold: '1m' }, () => work(name)),
  permit: (name: string) => locks.withLock(name, { permits: 2 }, () => work(name)),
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
  async ping(): Promise<void> {},
  async consume(account: string, gap: number): Promise<void> {
    app.get(Consumer).start(account, gap);
  },
  async runTick(time: number, retries: number): Promise<string | undefined> {
    return locks.runJob('nightly', { tick: new Date(time), retries }, () => 'ran');
  },
  async standBy(wait: string): Promise<string> {
    return locks.campaign('k', { wait }, () => 'led').catch((error: unknown) => (error as Error).name);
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
    return (
      process.listenerCount('SIGTERM') + process.listenerCount('SIGINT') + +hasSubscribers('http.server.request.start')
    );
  },
};
export type Commands = typeof commands;
if (!cluster.isWorker) answerCalls(commands);
// Handles SIGTERM after the primary has ended, but before the event loop can notice that.
process.on('SIGUSR2', () => {
  const primary = process.ppid;
  record('blocks');
  while (process.ppid === primary) block(5);
  process.emit('SIGTERM', 'SIGTERM');
});
