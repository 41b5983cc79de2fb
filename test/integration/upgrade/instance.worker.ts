// An application that runs unchanged on the working tree and on each release, so it uses only the documented API.
import 'reflect-metadata';
import { Body, ConflictException, Controller, Param, Post, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import Database from 'better-sqlite3';
import { CronTime } from 'cron';
import mysql from 'mysql2/promise';
import {
  DistributedLock,
  lockKey,
  LockModule,
  LockService,
  type AcquireOptions,
  type Lock,
  type LockStore,
} from 'nestjs-distributed-lock';
import { etcdStore } from 'nestjs-distributed-lock/etcd';
import { header, IdempotencyModule, Idempotent, type RecordStore } from 'nestjs-distributed-lock/idempotency';
import { mongodbRecords, mongodbStore } from 'nestjs-distributed-lock/mongodb';
import { mysqlRecords, mysqlSchema, mysqlStore } from 'nestjs-distributed-lock/mysql';
import { postgresRecords, postgresSchema, postgresStore } from 'nestjs-distributed-lock/postgres';
import { redisRecords, redisStore } from 'nestjs-distributed-lock/redis';
import { redlockStore } from 'nestjs-distributed-lock/redlock';
import { sqliteRecords, sqliteSchema, sqliteStore } from 'nestjs-distributed-lock/sqlite';
import { lockInTransaction, onceInTransaction, type OnceOptions } from 'nestjs-distributed-lock/transaction';
import { zookeeperStore } from 'nestjs-distributed-lock/zookeeper';
import { randomUUID } from 'node:crypto';
import { inspect } from 'node:util';
import pg from 'pg';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { Gate } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface InstanceConfig {
  readonly store: keyof typeof STORES;
  readonly url: string;
  /** The format version of the release. The application has followed the upgrade steps up to that. */
  readonly version: number;
}

export type Instance = typeof commands;

/** The application's own connection. */
interface SqlSession {
  readonly client: Parameters<typeof onceInTransaction>[0];
  query(sql: string): unknown;
}

interface Stores {
  readonly store: LockStore;
  readonly records?: () => RecordStore;
  readonly connect?: () => Promise<SqlSession>;
}

const config = JSON.parse(process.argv[2]!) as InstanceConfig;

/** Only a notification can wake a waiter before its test has ended. */
const SLOW_POLL = { pollInterval: '2m' } as const;
/** 0.1.0 has neither `allowDataLoss` nor the options of durable jobs. */
const IS_FIRST_RELEASE = config.version === 1;
/** From 0.3.0 on, the application declares its callers and its webhooks. */
const DECLARES = config.version >= 3;
const ALLOW_JOBS = IS_FIRST_RELEASE ? {} : { allowDataLoss: true };
const LONG_LEASE = { ttl: '5m' } as const;

async function withTables(session: SqlSession, statements: readonly string[]): Promise<SqlSession> {
  for (const sql of statements) await session.query(sql);
  return session;
}

const STORES = {
  redis: (url: string): Stores => ({
    store: redisStore({ url, ...TIMEOUTS, ...SLOW_POLL }),
    records: () => redisRecords({ url, ...TIMEOUTS }),
  }),
  redlock: (url: string): Stores => ({
    store: redlockStore({ urls: url.split(','), nodeTimeout: '5s', ...SLOW_POLL }),
  }),
  postgres: (connection: string): Stores => ({
    store: postgresStore({ connection, ...TIMEOUTS, ...SLOW_POLL }),
    records: () => postgresRecords({ connection, ...TIMEOUTS }),
    async connect() {
      const client = new pg.Client(connection);
      await client.connect();
      const tables = (['transaction', 'once'] as const).flatMap((feature) => postgresSchema({ feature }));
      return withTables({ client, query: (sql) => client.query(sql) }, tables);
    },
  }),
  mysql: (connection: string): Stores => ({
    store: mysqlStore({ connection, ...TIMEOUTS }),
    records: () => mysqlRecords({ connection, ...TIMEOUTS }),
    async connect() {
      const client = await mysql.createConnection(connection);
      return withTables({ client, query: (sql) => client.query(sql) }, mysqlSchema({ feature: 'once' }));
    },
  }),
  sqlite: (filename: string): Stores => ({
    store: sqliteStore({ filename }),
    records: () => sqliteRecords({ filename }),
    connect() {
      const client = new Database(`${filename}.application`);
      return withTables({ client, query: (sql) => client.exec(sql) }, sqliteSchema({ feature: 'once' }));
    },
  }),
  mongodb: (url: string): Stores => ({ store: mongodbStore({ url }), records: () => mongodbRecords({ url }) }),
  etcd: (hosts: string): Stores => ({
    store: etcdStore({ hosts, ...TIMEOUTS, connectTimeout: '30s', ...SLOW_POLL, ...ALLOW_JOBS }),
  }),
  zookeeper: (connectionString: string): Stores => ({
    store: zookeeperStore({ connectionString, connectTimeout: '30s', ...SLOW_POLL, ...ALLOW_JOBS }),
  }),
};

/** Returns plain data of every kind, which differs from that of any other call. */
function newResult(): object {
  const customer = { name: 'Zoë 张', vip: true };
  return {
    id: randomUUID(),
    numbers: [0, -1, 2 ** 40, 0.1, NaN, -(2n ** 70n)],
    empty: [null, undefined, '', {}],
    paidAt: new Date(),
    pattern: /^tea/i,
    bytes: [Buffer.from('receipt'), new Uint16Array([1, 2]), new ArrayBuffer(2)],
    customers: new Map([[7, customer]]),
    recipients: new Set([customer]),
  };
}

/** Keeps the calls for an id from finishing. */
const gates = new Map<string, Gate>();

class Orders {
  @DistributedLock('order:<id>', { wait: 0, ...LONG_LEASE })
  async change(id: string): Promise<void> {
    await gates.get(id)?.pass();
  }

  /** The changelog's step for IDs that can be in upper case. */
  @DistributedLock((id: string) => [lockKey`order:${id}`, lockKey`order:${id.toLowerCase()}`], {
    wait: 0,
    ...LONG_LEASE,
  })
  async changeInBothCases(id: string): Promise<void> {
    await gates.get(id)?.pass();
  }
}

class Payments {
  @Idempotent('payment:<id>', { wait: 0, fingerprint: (_id: string, amount: number) => ({ amount }) })
  async pay(id: string, _amount = 1): Promise<object> {
    await gates.get(id)?.pass();
    return newResult();
  }

  @Idempotent('invoice:<id>', DECLARES ? { fingerprint: (_id: string, amount: number) => ({ amount }) } : {})
  async invoice(id: string, _amount = 1): Promise<object> {
    return { id, ...newResult() };
  }

  @Idempotent('refusal:<id>', { storeIf: () => true })
  async refuse(id: string): Promise<never> {
    throw new ConflictException(`${id} ${randomUUID()}`);
  }
}

@Controller()
class OrdersController {
  @Post('orders')
  @Idempotent(header('Idempotency-Key', { scope: () => 'user-1' }))
  async create(@Body() order: unknown): Promise<object> {
    return { id: randomUUID(), order };
  }

  @Post('orders/:id/refund')
  @Idempotent('refund:<id>')
  async refund(@Param('id') id: string): Promise<object> {
    return { id, refund: randomUUID() };
  }

  @Post('events')
  @Idempotent('event:<event.id>', DECLARES ? { webhook: true } : {})
  async onEvent(@Body() event: object): Promise<object> {
    return { ...event, receipt: randomUUID() };
  }

  @Post('deliveries')
  @Idempotent(
    header('Idempotency-Key', DECLARES ? {} : { scope: 'global' }),
    DECLARES
      ? { webhook: true }
      : { fingerprint: () => null, storeIf: ({ error, status = 200 }) => !error && status < 400 },
  )
  async onDelivery(): Promise<object> {
    return { receipt: randomUUID() };
  }
}

async function start(metadata: ModuleMetadata) {
  const app = await NestFactory.create({ module: class AppModule {}, ...metadata }, { logger: false });
  app.use((request: { headers: { user?: string }; user?: object }, _response: unknown, next: () => void) => {
    if (request.headers.user) request.user = { id: request.headers.user };
    next();
  });
  await app.listen(0, '127.0.0.1');
  return app;
}

const { store, records, connect } = STORES[config.store](config.url);
const app = await start({ imports: [LockModule.forRoot({ store })], providers: [Orders] });
const locks = app.get(LockService);
const encryption = { current: 'k1', keys: { k1: Buffer.alloc(32, 1) } };
const startPayments = (options: object) =>
  records &&
  start({
    imports: [IdempotencyModule.forRoot({ records: records(), ...options })],
    providers: [Payments],
    controllers: [OrdersController],
  });
const scope = (request: { user?: { id: string } }) => request.user?.id;
// Without a scope, 0.2.0 takes the ID of `request.user`.
const payments = {
  plain: await startPayments(DECLARES ? { scope } : {}),
  encrypted: await startPayments(IS_FIRST_RELEASE ? { encryption } : { encryption, scope }),
};
const sql = await connect?.();

const held = new Map<string, Lock>();
const running = new Map<string, Promise<unknown>>();

/** Describes a result or an error, with the types that JSON would lose. */
const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    (result) => inspect(result, { depth: null }),
    (error: unknown) => (error as { code?: string }).code ?? String(error),
  );

function keep(lock: Lock, key = lock.key): string {
  held.set(key, lock);
  return locks.guarantees().fencing === 'none' ? 'no token' : String(lock.fencingToken);
}

const methods = {
  change: (id: string) => app.get(Orders).change(id),
  changeInBothCases: (id: string) => app.get(Orders).changeInBothCases(id),
  pay: (id: string, amount?: number) => payments.plain!.get(Payments).pay(id, amount),
  invoice: (id: string, amount?: number) => payments.plain!.get(Payments).invoice(id, amount),
  refuse: (id: string) => payments.plain!.get(Payments).refuse(id),
};

const commands = {
  /** Resolves to the fencing token, or to `null` if the key is contended. */
  async acquire(key: string, options?: AcquireOptions) {
    const lock = await locks.tryAcquire(key, { ...LONG_LEASE, ...options });
    return lock && keep(lock, key);
  },
  release: async (key: string) => held.get(key)!.release(),
  detach: async (key: string) => held.get(key)!.detach(),
  resume: async (handle: string) => keep(await locks.resume(handle)),
  inspect: async (key: string) => {
    const found = await locks.inspect(key);
    return found && { waiters: found.waiters };
  },
  /** Resolves to whether this instance has run the tick. */
  runJob: async (key: string, tick: number) => (await locks.runJob(key, { tick: new Date(tick) }, () => true)) ?? false,
  /**
   * Runs a job of every second, with `catchUp` where the release has it.
   *
   * @returns the ticks that have run here
   */
  async runDurableJob(key: string, firedAt: number) {
    const ran: number[] = [];
    const tick = { cronTime: new CronTime('* * * * * *'), lastDate: () => new Date(firedAt) };
    const options = { tick, ...(!IS_FIRST_RELEASE && { catchUp: '1h' }) };
    await locks.runJob(key, options, () => ran.push(IS_FIRST_RELEASE ? firedAt : locks.currentTick()!.scheduledAt));
    return ran;
  },
  hasJobControls: async () => config.version >= 4,
  /** Runs a tick with one retry, whose first `failures` attempts throw. Returns whether the tick has run here. */
  async runFailingJob(key: string, tick: number, failures: number) {
    let hasRun = false;
    const body = () => {
      hasRun = true;
      if (locks.currentTick()!.attempt <= failures) throw new Error(`{"no}\0\t\n'bank' ${'😀'.repeat(500)}`);
    };
    await locks.runJob(key, { tick: new Date(tick), retries: 1, retryDelay: 0 }, body).catch(() => undefined);
    return hasRun;
  },
  listJobs: (prefix: string) => locks.listJobs({ prefix }),
  pauseJob: (key: string) => locks.pauseJob(key),
  resumeJob: (key: string) => locks.resumeJob(key),
  rerunJob: (key: string, tick: number) => locks.rerunJob(key, tick),
  list: async (prefix: string) => (await locks.list({ prefix })).map(({ key }) => key),
  call: (method: keyof typeof methods, id: string, amount?: number) => outcomeOf(methods[method](id, amount)),
  /** Starts a call, which runs until `finish()`. */
  async begin(method: keyof typeof methods, id: string) {
    const gate = new Gate();
    gates.set(id, gate);
    running.set(id, methods[method](id));
    await Promise.race([gate.reached, running.get(id)]);
  },
  finish(id: string) {
    gates.get(id)!.open();
    return outcomeOf(running.get(id)!);
  },
  url: (kind: keyof typeof payments) => payments[kind]!.getUrl(),
  query: async (statement: string) => void (await sql!.query(statement)),
  /** @param padding changes the length of the result */
  once(key: string, options?: OnceOptions, padding = '') {
    const call = onceInTransaction(sql!.client, key, { wait: 0, ...options }, () => ({ ...newResult(), padding }));
    return outcomeOf(call.then(({ result }) => result));
  },
  lockInTransaction: (key: string, options: { readonly mode?: 'row' }) =>
    outcomeOf(lockInTransaction(sql!.client, key, { wait: 0, ...options }).then(() => 'locked')),
};

answerCalls(commands);
