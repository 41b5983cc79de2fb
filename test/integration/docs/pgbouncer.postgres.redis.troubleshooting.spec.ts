// Causes the symptoms of the troubleshooting page, and compares what is printed with the lines that are expected.
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  ConsoleLogger,
  Controller,
  Injectable,
  Logger,
  Param,
  Post,
  RequestTimeoutException,
  UseInterceptors,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import pg from 'pg';
import { from, mergeMap, race, throwError } from 'rxjs';
import request from 'supertest';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  keepLocks,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { manualClock, testLocks } from '../../../lib/testing/index.js';
import { PgBouncer } from '../../../tools/servers/pgbouncer.js';
import { freePort } from '../../../tools/servers/ports.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { serverStarter, useCleanUps } from '../../support/clean-ups.js';
import { cliOutput } from '../../support/cli.js';
import { examples, outputPattern } from '../../support/documentation.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';
import { listen, watchDisconnects } from '../../support/nest/platforms.js';
import { block, elapse, Gate, until } from '../../support/time.js';

const HOLDER = 'web-1:4711';
const KEY = 'order:7';
const NIGHTLY = Cron('0 3 * * *', { timeZone: 'UTC' });

const cleanUps = useCleanUps();
const started = serverStarter(cleanUps);
/** The lines of the log, of responses, of errors and of the command-line tool. */
let printed: string[];

function print(text: unknown): void {
  printed.push(...String(text).split('\n'));
}

beforeEach(() => {
  printed = [];
  for (const method of ['log', 'error'] as const) jest.spyOn(console, method).mockImplementation(print);
  Logger.overrideLogger(new ConsoleLogger({ colors: false, forceConsole: true }));
});
afterEach(() => {
  Logger.overrideLogger(silent);
  jest.restoreAllMocks();
});

const quotedBy = (page: string): string[] =>
  examples('log', 'text')
    .filter(({ file }) => file === page)
    .flatMap(({ code }) => code.trim().split('\n'));

/** Removes the prefix of Nest's logger, and masks what differs between runs: times, addresses, tokens and padding. */
function normalized(line: string): string {
  return line
    .replace(/^\[Nest\] .*? (?=[A-Z]+ \[)/, '')
    .replaceAll(/[\d.]+ (m?s)\b/g, 'N $1')
    .replaceAll(/(localhost|127\.0\.0\.1):\d+/g, 'ADDRESS')
    .replaceAll(/\d{16,}/g, 'TOKEN')
    .replaceAll(/ +/g, ' ');
}

async function start(metadata: ModuleMetadata): Promise<INestApplication> {
  const app = await NestFactory.create({ module: class AppModule {}, ...metadata }, { abortOnError: false });
  cleanUps.push(() => app.close());
  return app.init();
}

async function startLocks(options: Partial<LockModuleOptions> = {}, { imports = [], ...rest }: ModuleMetadata = {}) {
  const module = lockModule({ instance: HOLDER, shutdownTimeout: 0, ...options });
  const app = await start({ imports: [module, ...imports], ...rest });
  return { app, locks: app.get(LockService) };
}

async function startOnRedis(options: Partial<LockModuleOptions> = {}, metadata?: ModuleMetadata) {
  const redis = await started(RedisServer.start());
  const client = new Redis(redis.url, { lazyConnect: true });
  cleanUps.push(() => client.disconnect());
  return { redis, client, ...(await startLocks({ store: redisStore({ url: redis.url }), ...options }, metadata)) };
}

/** Returns once the store has noticed the crash. */
async function crash(redis: RedisServer, locks: LockService): Promise<void> {
  await redis.kill();
  await failureOf(locks.inspect(KEY));
}

/** Serves `POST /` with a method that locks {@link KEY}. */
function route(body: () => Promise<unknown> = async () => undefined, ...decorators: ClassDecorator[]): ModuleMetadata {
  @Controller()
  class OrdersController {
    @Post()
    @DistributedLock(KEY, { wait: 0 })
    async pay() {
      await body();
    }
  }
  for (const decorate of decorators) decorate(OrdersController);
  return { controllers: [OrdersController] };
}

const post = async (app: INestApplication) => print((await request(app.getHttpServer()).post('/')).text);

/** Starts an application with two idempotent routes, and returns a function that sends a request. */
async function startRefunds(work: () => Promise<unknown> = async () => undefined) {
  @Controller()
  class RefundsController {
    @Post('refunds/:orderId')
    @Idempotent('refund:<orderId>', { scope: 'global', wait: 0 })
    async refund(@Param('orderId') orderId: string) {
      return { orderId, result: await work() };
    }

    @Post('refunds')
    @Idempotent(header('Idempotency-Key', { scope: 'global' }))
    async create() {}
  }
  const imports = [IdempotencyModule.forRoot({ records: memoryRecords(), maxSize: 1_000 })];
  const app = await start({ imports, controllers: [RefundsController] });
  await app.listen(0, '127.0.0.1');
  return async (path: string, body?: object) => {
    const response = await request(app.getHttpServer()).post(path).set('Idempotency-Key', 'k').send(body);
    print(response.text);
    return response.status;
  };
}

function orderService() {
  @Injectable()
  class OrderService {
    @DistributedLock('order:<orderId>')
    async pay(orderId: number) {
      return orderId;
    }
  }
  return OrderService;
}

/** The decorators are in the order in which they would be written. */
function invoiceJobs(decorators: readonly MethodDecorator[], work?: Gate) {
  const decorate: MethodDecorator = (...args) => void Reflect.decorate([...decorators], ...args);
  @Injectable()
  class InvoiceJobs {
    @decorate
    async exportInvoices() {
      await work?.pass();
    }
  }
  return InvoiceJobs;
}

/** Starts instances with one job and one store in memory, in virtual time, ten seconds before 03:00 UTC. */
async function startJob(decorators: readonly MethodDecorator[], instances = 1, work?: Gate) {
  jest.useFakeTimers({ now: new Date('2030-01-01T02:59:50Z'), doNotFake: ['nextTick', 'setImmediate'] });
  cleanUps.push(() => jest.useRealTimers());
  const store = testLocks();
  const startOne = () => {
    const metadata = { imports: [ScheduleModule.forRoot()], providers: [invoiceJobs(decorators, work)] };
    return startLocks({ ...store.options, instance: HOLDER, shutdownTimeout: '1m' }, metadata);
  };
  const first = await startOne();
  for (let count = 1; count < instances; count += 1) await startOne();
  return { ...first, store };
}

const nightlyExport = () => [NIGHTLY, OnOneInstance('nightly-export')];
const passTick = () => jest.advanceTimersByTimeAsync(15_000);

/** Pairs of a pattern that selects expected lines, and the scenario that must print them. */
const SCENARIOS: readonly (readonly [RegExp, () => unknown])[] = [
  [
    /a transaction of/,
    async () => {
      const { locks } = await startLocks();
      const commit = new Gate();
      const committed = keepLocks(() => locks.withLock(KEY, () => undefined).then(() => commit.pass()));
      await commit.reached;
      await failureOf(locks.withLock(KEY, { wait: 10 }, () => undefined));
      commit.open();
      await committed;
    },
  ],
  [
    /"statusCode":423|ms: \S+ holds it/,
    async () => {
      const { app, locks } = await startLocks({}, route());
      await locks.acquire(KEY);
      await post(app);
    },
  ],
  [
    /after its caller had gone/,
    async () => {
      @Controller()
      class OrdersController {
        @Post()
        @DistributedLock(KEY, { wait: '5s' })
        async pay() {}
      }
      const clock = manualClock();
      const store = testLocks({ clock });
      const { app } = await startLocks(store.options, { controllers: [OrdersController] });
      const [url, disconnected, rival] = [await listen(app), watchDisconnects(app), store.contend(KEY, HOLDER)];
      const sent = httpRequest(url, { method: 'POST', agent: false }).end();
      await rival.met();
      await Promise.all([once(sent.destroy(), 'error'), disconnected()]);
      await clock.advance(5_000);
      await until(() => printed.some((line) => line.includes('[LockInterceptor]')));
    },
  ],
  [
    /"statusCode":503|is unavailable: redis/,
    async () => {
      const { app, locks, redis } = await startOnRedis({}, route());
      await crash(redis, locks);
      await post(app);
    },
  ],
  [
    /the record store \(/,
    async () => {
      const redis = await started(RedisServer.start());
      const app = await start({ imports: [IdempotencyModule.forRoot({ records: redisRecords({ url: redis.url }) })] });
      await redis.kill();
      await failureOf(app.get(IdempotencyService).run('refund:7', { wait: 0 }, async () => undefined));
    },
  ],
  [
    /The shutdown refused/,
    async () => {
      const store = testLocks();
      const { app, locks } = await startLocks(store.options);
      const rival = store.contend(KEY);
      await Promise.all([failureOf(locks.acquire(KEY)), rival.met().then(() => app.close())]);
    },
  ],
  [
    /OOM/,
    async () => {
      const { app, client } = await startOnRedis({}, route());
      await client.config('SET', 'maxmemory', 1);
      await post(app);
    },
  ],
  [
    /unavailable: … within/,
    async () => {
      const postgres = await started(PostgresServer.start());
      const pooler = await started(PgBouncer.start({ target: postgres.url, mode: 'transaction', poolSize: 1 }));
      const { app } = await startLocks({ store: postgresStore({ connection: pooler.url }) }, route());
      const client = new pg.Client(pooler.url);
      await client.connect();
      cleanUps.push(() => client.end());
      await client.query('BEGIN');
      await post(app);
      expect(printed).toContainEqual(expect.stringMatching(/did not reply|no connection/));
    },
  ],
  [
    /maxclients/,
    async () => {
      const { url } = await started(RedisServer.start());
      const client = new Redis(url);
      cleanUps.push(() => client.disconnect());
      await client.config('SET', 'maxclients', 2);
      const { locks } = await startLocks({ store: redisStore({ url }) });
      await locks.withLock(KEY, async () => undefined);
      await until(() => printed.some((line) => line.includes('Notifications')));
    },
  ],
  [
    /LockReentrancyError/,
    async () => {
      const nested = route(() => locks.withLock(KEY, { wait: '10ms' }, async () => undefined));
      const { app, locks } = await startLocks({}, nested);
      await post(app);
    },
  ],
  [
    /"statusCode":409/,
    async () => {
      const work = new Gate();
      const send = await startRefunds(() => work.pass());
      const first = send('/refunds/7');
      await work.reached;
      await send('/refunds/7');
      work.open();
      await first;
    },
  ],
  [
    /repeated calls will fail/,
    async () => {
      const send = await startRefunds(async () => 'x'.repeat(1_000));
      expect([await send('/refunds/7'), await send('/refunds/7')]).toEqual([201, 410]);
    },
  ],
  [
    /"statusCode":422/,
    async () => {
      const send = await startRefunds();
      for (const timestamp of [1, 2]) await send('/refunds', { timestamp });
    },
  ],
  [
    /has not ended within maxHold/,
    async () => {
      const app = await start({ imports: [IdempotencyModule.forRoot({ records: memoryRecords() })] });
      await app.get(IdempotencyService).run('refund:7', { maxHold: '1ms' }, () => elapse(50));
    },
  ],
  [
    /may have run too/,
    async () => {
      const app = await start({ imports: [IdempotencyModule.forRoot({ records: memoryRecords() })] });
      await app.get(IdempotencyService).run('refund:7', { lockTtl: '100ms' }, async () => block(200));
    },
  ],
  [
    /could not be opened/,
    async () => {
      const port = await freePort();
      const starting = startLocks({ store: redisStore({ url: `redis://127.0.0.1:${port}` }) });
      await until(() => printed.some((line) => line.includes('ERROR')));
      await started(RedisServer.start({ args: ['--port', String(port)] }));
      await starting;
    },
  ],
  [/LockModule is missing/, async () => print((await failureOf(start({ providers: [orderService()] }))).message)],
  [
    /has no parameter/,
    async () => {
      const define = async () => {
        class OrderService {
          @DistributedLock('order:<orderId>')
          async pay(id: number) {
            return id;
          }
        }
        return OrderService;
      };
      print(await failureOf(define()));
    },
  ],
  [
    /neither an append-only file/,
    async () => {
      const { url } = await started(RedisServer.start());
      const environment = jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: undefined });
      const imports = [IdempotencyModule.forRoot({ records: redisRecords({ url }) })];
      print(await failureOf(start({ imports })).finally(() => environment.restore()));
    },
  ],
  [
    /WRONGPASS/,
    async () => {
      const { url } = await started(RedisServer.start({ args: ['--requirepass', 'secret'] }));
      print(await failureOf(startLocks({ store: redisStore({ url: url.replace('//', '//:wrong@') }) })));
    },
  ],
  [
    /postgresStore/,
    async () => {
      const postgres = await started(PostgresServer.start());
      await postgres.query('CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC');
      const connection = Object.assign(new URL(postgres.url), { username: 'app' }).href;
      print(await failureOf(startLocks({ store: postgresStore({ connection }) })));
    },
  ],
  [/is not a provider/, async () => print(await failureOf(new (orderService())().pay(7)))],
  [/in the time zone UTC|has claimed this tick/, () => startJob(nightlyExport(), 2).then(passTick)],
  [/ScheduleModule is missing/, () => startLocks({}, { providers: [invoiceJobs(nightlyExport())] })],
  [
    /still in progress/,
    async () => {
      const { store } = await startJob([...nightlyExport(), WithoutOverlapping()]);
      store.contend('nightly-export', HOLDER);
      await passTick();
    },
  ],
  [
    /did not wait for the end of the job/,
    async () => {
      const work = new Gate();
      const { app } = await startJob(nightlyExport(), 1, work);
      await passTick();
      await Promise.all([app.close(), jest.advanceTimersByTimeAsync(180_000)]);
      work.open();
    },
  ],
  [
    /LockShutdownError/,
    async () => {
      const preparation = new Gate();
      let forgotten!: Promise<void>;
      class Flusher {
        async onApplicationShutdown() {
          await locks.withLock(KEY, async () => undefined);
          forgotten = preparation.pass().then(() => locks.withLock(KEY, async () => undefined));
        }
      }
      const { app, locks } = await startLocks({ shutdownTimeout: '8s' }, { providers: [Flusher] });
      await app.close();
      preparation.open();
      print(await failureOf(forgotten));
    },
  ],
  [
    /Its ticks run only/,
    async () => {
      const { app, locks } = await startJob(nightlyExport());
      const work = new Gate();
      const call = locks.withLock(KEY, () => work.pass());
      await work.reached;
      const closing = app.close();
      await passTick();
      work.open();
      await Promise.all([call, closing]);
    },
  ],
  [
    /\[Scheduler\] LockUnavailableError/,
    async () => {
      (await startJob(nightlyExport())).store.unavailable({ retry: true });
      await jest.advanceTimersByTimeAsync(80_000);
    },
  ],
  [
    /more than maxDelay/,
    async () => {
      await startJob(nightlyExport());
      jest.setSystemTime(new Date('2030-01-01T03:02:00Z'));
      await passTick();
    },
  ],
  [
    /^JOB |^nightly-export /,
    async () => {
      const { app, locks, redis } = await startOnRedis();
      const tick = new Date('2030-01-01T03:00:00Z');
      const fastClock = jest.spyOn(Date, 'now').mockReturnValue(tick.getTime());
      await locks.runJob('nightly-export', { tick }, async () => undefined);
      fastClock.mockRestore();
      await app.close();
      print(await cliOutput('jobs', '--url', redis.url));
    },
  ],
  [/is scheduled/, async () => print(await failureOf(startJob([NIGHTLY, DistributedLock('report')])))],
  [/time zone of this process/, () => startJob([Cron('0 3 * * *'), OnOneInstance('nightly-export')])],
  [
    /\[Scheduler\] LockContendedError/,
    async () => {
      (await startJob([NIGHTLY, DistributedLock(() => 'report', { wait: '2s' })])).store.contend('report', HOLDER);
      await passTick();
    },
  ],
  [
    /lease has expired \(/,
    async () => {
      const { locks } = await startLocks();
      const lock = await locks.acquire(KEY, { ttl: '100ms' });
      block(200);
      await lock.release();
    },
  ],
  [
    /lease has expired: redis/,
    async () => {
      const { locks, redis } = await startOnRedis();
      // Long enough for a renewal to time out first.
      const { signal } = await locks.acquire(KEY, { ttl: '6s' });
      await Promise.all([once(signal, 'abort'), redis.kill()]);
    },
  ],
  [
    /no longer ha[sd] it/,
    async () => {
      const { locks, client } = await startOnRedis();
      await locks.withLock(KEY, () => client.flushall());
      const lock = await locks.acquire(KEY);
      await client.flushall();
      await failureOf(lock.extend());
    },
  ],
  [
    /longer than maxHold/,
    async () => {
      const clock = manualClock();
      const { locks } = await startLocks(testLocks({ clock }).options);
      await locks.acquire(KEY, { maxHold: '1m' });
      await clock.advance(61_000);
    },
  ],
  [
    /shut down while it was held/,
    async () => {
      const { app, locks } = await startLocks();
      await locks.acquire(KEY);
      await app.close();
    },
  ],
  [/The store "default" is open: redis/, () => startOnRedis()],
  [
    /The record store "default" is open/,
    async () => {
      const { url } = await started(RedisServer.start());
      await start({ imports: [IdempotencyModule.forRoot({ records: redisRecords({ url }) })] });
    },
  ],
  [/is open: memory/, () => startLocks()],
  [/Locking is disabled/, () => startLocks({ enabled: false })],
  [
    /^KEY |^order:7 /,
    async () => {
      const { locks, redis } = await startOnRedis();
      await locks.acquire(KEY);
      print(await cliOutput('inspect', KEY, '--url', redis.url));
    },
  ],
  [
    /is free\.$|^The store is:/,
    async () => {
      const { redis } = await startOnRedis();
      print(Reflect.get(await failureOf(cliOutput('inspect', KEY, '--url', redis.url)), 'stdout'));
    },
  ],
  [
    /still holds/,
    async () => {
      const [clock, work] = [manualClock(), new Gate()];
      const timeout = from(work.reached).pipe(mergeMap(() => throwError(() => new RequestTimeoutException())));
      const timeLimit = UseInterceptors({ intercept: (_context, next) => race(next.handle(), timeout) });
      const hanging = route(() => work.pass(), timeLimit);
      const { app } = await startLocks(testLocks({ clock }).options, hanging);
      await post(app);
      await clock.advance(40_000);
      work.open();
    },
  ],
];

/** Lines that the page quotes only in part, or not at all. An ellipsis stands for any text. */
const OTHER_LINES = [
  '{"statusCode":423,"message":"Locked"}',
  'WARN [LockModule] "order:7" was not locked within 5002 ms: a transaction of web-1:4711 keeps it until its commit. …',
  '{"statusCode":503,"message":"Service Unavailable"}',
  'WARN [LockModule] "order:7" was not locked: the store "default" is unavailable: redis at localhost:6379 is not reachable …',
  'WARN [IdempotencyModule] The call for "refund:7" did not run: the record store (redis) failed: …',
  'WARN [LockModule] The shutdown refused 1 waiting call(s). Raise shutdownTimeout of LockModule to let them run.',
  'WARN [LockModule] "order:7" was not locked: the store "default" is unavailable: … OOM command not allowed …',
  'WARN [LockModule] "order:7" was not locked: the store "default" is unavailable: … within 4000 ms',
  'WARN [LockModule] The store "default": redis at localhost:6379: … Notifications do not arrive, … (maxclients), …',
  'ERROR [ExceptionsHandler] LockReentrancyError: "order:7" is already held by this call chain. …',
  'WARN [LockInterceptor] OrdersController.pay failed after its caller had gone: "order:7" is locked by web-1:4711; gave up after 5002 ms',
  '{"statusCode":409,"message":"A request with this idempotency key is still being processed"}',
  'WARN [IdempotencyModule] @Idempotent(\'refund:<orderId>\') on RefundsController.refund, key "refund:7": repeated calls will fail, because the outcome cannot be replayed: …',
  '{"statusCode":422,"message":"This idempotency key was already used with a different request"}',
  'WARN [IdempotencyModule] … "refund:7": the lease expired or was deleted, so another call with the same key may have run too.',
  'WARN [IdempotencyModule] … "refund:7": the call has not ended within maxHold (… ms), so its key is free, and a repeated call may run too.',
  'ERROR [LockModule] The store "default" (redis) could not be opened. The start-up retries for another 30 s (startupTimeout): … connect ECONNREFUSED …',
  'Nest can\'t resolve dependencies of the OrderService. … "Symbol(LockModule is missing. …',
  'LockKeyError: @DistributedLock(\'order:<orderId>\') on OrderService.pay: the method has no parameter "orderId" for <orderId>; available: <id>. …',
  'LockStoreError: redis at localhost:6379: WRONGPASS invalid username-password pair …',
  'LockOptionsError: postgresStore: cannot find … and CREATE failed: permission denied for schema public. In a migration, run the statements of …',
  'LockOptionsError: redisRecords: redis at localhost:6379 has neither an append-only file nor a replica, so a crash of the server loses the latest records, …',
  'LockShutdownError: The application is shutting down, so the call for "order:7" was ended',
  "LockOptionsError: @DistributedLock('order:<orderId>') on OrderService.pay: this object is not a provider of an application that imports LockModule.forRoot(). …",
  'LOG [LockModule] The job "nightly-export" is declared to run at "0 3 * * *" in the time zone UTC.',
  'DEBUG [LockModule] Skipped the job "nightly-export": web-1:4711 has claimed this tick.',
  'WARN [LockModule] ScheduleModule is missing, so nothing runs InvoiceJobs.exportInvoices on schedule. …',
  'WARN [LockModule] Skipped the job "nightly-export": a run is still in progress on web-1:4711. …',
  'WARN [LockModule] Skipped the job "nightly-export": the application is shutting down. Its ticks run only if another instance is up.',
  'ERROR [Scheduler] LockUnavailableError: …',
  'WARN [LockModule] Skipped the job "nightly-export": this instance reached the tick more than maxDelay after its scheduled time.',
  'JOB             LAST TICK                 INSTANCE',
  'nightly-export  2030-01-01T03:00:00.000Z  web-1:4711',
  'WARN [LockModule] The shutdown did not wait for the end of the job "nightly-export". Raise shutdownTimeout of LockModule.',
  "LockOptionsError: @DistributedLock('report') on InvoiceJobs.exportInvoices: the method is scheduled, so every instance would run each tick, one after the other. For one run per tick, add @OnOneInstance('report:InvoiceJobs.exportInvoices') above the lock, and keep the lock, so that runs do not overlap. …",
  'LOG [LockModule] The job "nightly-export" is declared to run at "0 3 * * *" in the time zone of this process, …',
  'ERROR [Scheduler] LockContendedError: "report" is locked by web-1:4711; gave up after 5002 ms',
  'ERROR [LockModule] The lock on "order:7" is no longer held: its lease has expired: redis at localhost:6379 is not reachable …',
  'ERROR [LockModule] The lock on "order:7" is no longer held: its store no longer has it: …',
  'ERROR [LockModule] The lock on "order:7" is no longer held: the store no longer had it when it was released (after 120 ms)',
  'ERROR [LockModule] The lock on "order:7" is no longer held: it was held for longer than maxHold (60000 ms) (after 60001 ms)',
  'ERROR [LockModule] The lock on "order:7" is no longer held: the application shut down while it was held (after 19400 ms)',
  'LOG [LockModule] The store "default" is open: redis, localhost:6379, database 0, prefix "lock". Its locks may be lost in a failover of the servers.',
  'LOG [IdempotencyModule] The record store "default" is open: redis, localhost:6379, database 0, prefix "idempotency".',
  'LOG [LockModule] The store "default" is open: memory. Its locks are visible to this thread only.',
  'WARN [LockModule] Locking is disabled (enabled: false): …',
  '"order:7" is free.',
  'The store is: redis, localhost:6379, database 0, prefix "lock". …',
  'WARN [LockInterceptor] … still holds "order:7", although its request to OrdersController.pay ended over 30000 ms ago. …',
];

const quoted = quotedBy('docs/troubleshooting.md');
const expected = [...quoted, ...OTHER_LINES];

/** Returns the texts to search the log for, which are the code in the first column of the tables below `heading`. */
function searchTextsOf(page: string, heading = ''): string[] {
  const text = readFileSync(page, 'utf8');
  const cells = text.slice(text.indexOf(heading)).match(/^\| `[^|]+/gm) ?? [];
  return cells.flatMap((cell) => [...cell.matchAll(/`(.+?)`/g)].map(([, code]) => code!));
}

describe('the package prints', () => {
  it.each(expected)('%s', async (line) => {
    const scenarios = SCENARIOS.filter(([part]) => part.test(line));
    expect(scenarios).toHaveLength(1);
    await scenarios[0]![1]();
    expect(printed.map(normalized)).toContainEqual(expect.stringMatching(outputPattern(normalized(line))));
  });
});

it('an instance does not start while Redis is full', async () => {
  const { redis, client } = await startOnRedis();
  await client.config('SET', 'maxmemory', 1);
  await expect(startLocks({ store: redisStore({ url: redis.url }), startupTimeout: 0 })).rejects.toThrow('OOM');
});

it('every scenario belongs to an expected line', () => {
  expect(SCENARIOS.map(([part]) => part).filter((part) => !expected.some((line) => part.test(line)))).toEqual([]);
});

it('the texts that the pages tell to search for are parts of messages', () => {
  const texts = [
    ...searchTextsOf('docs/troubleshooting.md'),
    ...searchTextsOf('docs/guides/production.md', '## Alerts'),
  ];
  const ofRedis = 'max number of clients reached';
  const messages = [ofRedis, ...expected, ...globSync('lib/**/*.ts').map((file) => readFileSync(file, 'utf8'))].join(
    '\n',
  );
  expect(texts.length).toBeGreaterThan(20);
  expect(texts.filter((text) => !messages.includes(text))).toEqual([]);
});

it('the Chinese page quotes the same lines', () => {
  expect(quotedBy('docs/zh/troubleshooting.md')).toEqual(quoted);
  expect(searchTextsOf('docs/zh/troubleshooting.md')).toEqual(searchTextsOf('docs/troubleshooting.md'));
});
