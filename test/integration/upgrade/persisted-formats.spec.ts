// Pins what the released versions keep on a server. Two versions run side by side in every rolling deploy, so a change
// can give a key two holders. Before you edit an expected value, read "Persisted formats" in CONTRIBUTING.md.
import { describe, expect, it, jest } from '@jest/globals';
import { Body, ConflictException, Controller, Param, Post, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import Database from 'better-sqlite3';
import { CronTime } from 'cron';
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { MongoClient } from 'mongodb';
import mysql from 'mysql2/promise';
import { promisify } from 'node:util';
import { deserialize } from 'node:v8';
import pg from 'pg';
import request from 'supertest';
import { fencedKey } from '../../../lib/fencing/index.js';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
  type RecordStore,
} from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  lockKey,
  LockModule,
  LockService,
  type KeyValue,
  type LockStore,
} from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { RedisKeys } from '../../../lib/stores/redis/store/redis-keys.js';
import { mysqlRecords, mysqlSchema, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresSchema, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteSchema, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { fakeLockService, testLocks, withTestLocks } from '../../../lib/testing/index.js';
import { lockInTransaction, onceInTransaction } from '../../../lib/transaction/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { serverStarter, useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { connectedClient } from '../../support/stores/zookeeper-backend.js';
import { Gate, until } from '../../support/time.js';

/** 2000-01-01T03:00:00Z. */
const TICK = 946_695_600_000;

const cleanUps = useCleanUps();
const started = serverStarter(cleanUps);

async function boot(metadata: ModuleMetadata) {
  const module = await Test.createTestingModule(metadata).setLogger(silent).compile();
  const app = module.createNestApplication();
  cleanUps.push(() => app.close());
  return app.init();
}

/** Holds `order:7` with one waiter, holds a permit of `export` if the store has permits, and claims a tick. */
async function writeLocks(store: LockStore): Promise<void> {
  const start = async (instance: string) =>
    (await boot({ imports: [LockModule.forRoot({ store, instance, shutdownTimeout: 0 })] })).get(LockService);
  const [locks, other] = [await start('web-1'), await start('web-2')];
  await locks.acquire('order:7');
  if (store.modes.includes('permits')) await locks.acquire('export', { permits: 2 });
  if ((await locks.inspect('order:7'))?.waiters !== undefined) {
    other.acquire('order:7', { wait: '1h' }).catch(() => undefined);
    await until(async () => (await locks.inspect('order:7'))?.waiters === 1);
  }
  const now = jest.spyOn(Date, 'now').mockReturnValue(TICK);
  await locks.runJob('report', { tick: new Date(TICK) }, () => undefined).finally(() => now.mockRestore());
}

class Payments {
  @Idempotent('payment:<id>', { fingerprint: (id: number) => ({ id, coupon: undefined }) })
  async pay(id: number, gate?: Gate): Promise<object> {
    await gate?.pass();
    return { paid: id };
  }
}

/** Completes the record of payment 7, and leaves that of payment 8 in flight. */
async function writeRecords(records: RecordStore): Promise<void> {
  const app = await boot({ imports: [IdempotencyModule.forRoot({ records })], providers: [Payments] });
  await app.get(Payments).pay(7);
  const gate = new Gate();
  const inFlight = app.get(Payments).pay(8, gate);
  cleanUps.push(() => {
    gate.open();
    return inFlight;
  });
  await gate.reached;
}

/**
 * Expects that payment 7 is replayed from an outcome in JSON, which a later release will write.
 *
 * @param write replaces the stored text of its outcome
 */
async function expectJsonReplayed(records: RecordStore, write: (text: string) => unknown): Promise<void> {
  const app = await boot({ imports: [IdempotencyModule.forRoot({ records })], providers: [Payments] });
  const pay = () => app.get(Payments).pay(7);
  await write(
    String.raw`{"kind":"result","data":{"to":"é订🔑\u8ba2\u0000\ud800\\","__proto__":[1.5,null],"at":"2000-01-01T03:00:00Z"}}`,
  );
  const [first, second] = await Promise.all([pay(), pay()]);
  expect(Object.entries(first)).toEqual([
    ['to', 'é订🔑订\0\ud800\\'],
    ['__proto__', [1.5, null]],
    ['at', '2000-01-01T03:00:00Z'],
  ]);
  expect(second).toEqual(first);
  expect(second).not.toBe(first);
}

/** Replaces the random tokens and the current times in lines, and sorts them. */
function masked(lines: readonly string[]): string[] {
  const mask = (line: string): string =>
    line
      .replaceAll(/\b[0-9a-f]{32}\b/g, '<token>')
      .replaceAll(/\b\d{16}\b/g, '<µs>')
      .replaceAll(/\b\d{13}(\.\d+)?\b/g, '<ms>');
  return lines.map(mask).sort();
}

async function readRedis(url: string): Promise<string[]> {
  const redis = new Redis(url);
  cleanUps.push(() => redis.disconnect());
  const read = {
    string: (key: string) => redis.get(key),
    list: (key: string) => redis.lrange(key, 0, -1),
    hash: async (key: string) => Object.entries(await redis.hgetall(key)).map((field) => field.join('=')),
  };
  const lines: string[] = [];
  for (const key of await redis.keys('*')) {
    const type = (await redis.type(key)) as keyof typeof read;
    const value = [await read[type](key)].flat().sort().join(' ');
    lines.push(`${key} (${type}${(await redis.pttl(key)) < 0 ? '' : ', expires'}) ${value}`);
  }
  return masked(lines);
}

type Rows = readonly Record<string, unknown>[];

/** Formats a row or a document. */
function lineOf(table: string, row: Rows[number]): string {
  const show = (value: unknown): string => {
    if (value instanceof Date) return '<timestamp>';
    return Buffer.isBuffer(value) ? `0x${value.toString('hex')}` : String(value);
  };
  return [`${table}:`, ...Object.entries(row).map(([column, value]) => `${column}=${show(value)}`)].join(' ');
}

/** @param tables a query for the `name` of each table */
async function readTables(query: (sql: string) => Rows | Promise<Rows>, tables: string): Promise<string[]> {
  const lines: string[] = [];
  for (const { name } of await query(tables)) {
    for (const row of await query(`SELECT * FROM ${String(name)}`)) lines.push(lineOf(String(name), row));
  }
  return masked(lines);
}

describe('in every store', () => {
  const objectId = { _bsontype: 'ObjectId', toHexString: () => '65a1b2c3d4e5f6a7b8c9d0e1' };

  it.each<[string, KeyValue]>([
    ['order:Tea 1.é/_@}>-item:1', 'Tea 1.é/_@}>'],
    ['order:a%3Ab%25c%3Cd%7Be%2Df%0A%7F-item:1', 'a:b%c<d{e-f\n\x7f'],
    ['order:%2D1.5-item:1', -1.5],
    ['order:18446744073709551616-item:1', 2n ** 64n],
    ['order:false-item:1', false],
    ['order:65a1b2c3d4e5f6a7b8c9d0e1-item:1', objectId],
  ])('a template yields %j', async (key, value) => {
    class Orders {
      @DistributedLock('order:<orderId>-item:<item.id>')
      async change(orderId: KeyValue, item: { id: number }): Promise<unknown> {
        return [orderId, item];
      }
    }
    const locks = testLocks();
    await withTestLocks(new Orders(), fakeLockService(locks.options)).change(value, { id: 1 });
    expect(locks.taken).toMatchObject([{ key }]);
    expect(lockKey`order:${value}-item:${1}`).toBe(key);
  });

  it("a durable job's progress, lock and claim", async () => {
    const now = jest.spyOn(Date, 'now').mockReturnValue(TICK);
    cleanUps.push(() => now.mockRestore());
    const locks = testLocks();
    const tick = { cronTime: new CronTime('0 3 * * *', 'UTC'), lastDate: () => new Date(TICK) };
    await fakeLockService({ ...locks.options, instance: 'web-1' }).runJob('report', { tick, catchUp: '3d' }, () => {
      expect(locks.holder('report:durable-run')).toBe('web-1');
    });
    expect(locks.holder('<tick>:report:cursor')).toBe(
      '{"v":1,"tick":946695600000,"attempt":1,"state":"succeeded","next":946782000000,"catchUp":259200000,"onServer":true,"lastSuccess":946695600000} web-1',
    );
    expect((await locks.options.store.inspect('<tick>:report:946695600000'))?.owner).toMatch(/^c1a1c1a1c1a1c1a1/);
  });

  it("a durable job's pause and failed tick", async () => {
    const now = jest.spyOn(Date, 'now').mockReturnValue(TICK);
    cleanUps.push(() => now.mockRestore());
    const locks = testLocks();
    const service = fakeLockService({ ...locks.options, instance: 'web-1' });
    const tick = { cronTime: new CronTime('0 3 * * *', 'UTC'), lastDate: () => new Date(TICK) };
    const fail = () => Promise.reject(new Error('no bank'));
    await expect(service.runJob('report', { tick, catchUp: '3d', retries: 1, retryDelay: 0 }, fail)).rejects.toThrow();
    await service.pauseJob('report');
    await service.rerunJob('report', TICK);
    expect(
      ['<control>:report', '<failure>:report:0', '<failure>:report:retry', '<request>'].map((key) =>
        locks.holder(`<tick>:${key}`),
      ),
    ).toEqual([
      '{"v":1,"paused":946695600000,"slots":1,"rerun":true} ',
      '{"v":1,"tick":946695600000,"attempt":2,"state":"failed","rerun":"requested"} web-1\tno bank',
      '{"v":1,"tick":946695600000,"attempt":1,"state":"failed"} web-1\tno bank',
      '{"v":1} ',
    ]);
  });

  @Controller('orders')
  class OrdersController {
    @Post()
    @Idempotent(header('Idempotency-Key', { scope: () => 'user-1' }))
    async create(@Body() _order: unknown): Promise<object> {
      return { id: 'of a second run' };
    }
  }

  const JSON_RESPONSE = {
    kind: 'response',
    status: 201,
    headers: { 'content-type': 'application/json; charset=utf-8' },
    body: '{"id":7}',
  };

  it.each<[string, Partial<IdempotencyModuleOptions>, unknown]>([
    ['JSON', {}, JSON_RESPONSE],
    [
      'plain',
      {},
      'plain./w9vIgRraW5kIghyZXNwb25zZSIGc3RhdHVzSZIDIgdoZWFkZXJzbyIMY29udGVudC10eXBlIh9hcHBsaWNhdGlvbi9qc29uOyBjaGFyc2V0PXV0Zi04IgRldGFnIiFXLyI4LWVFK1RnaFZ1MGxxZkM1UVFLbWpNendKQXgyVSJ7AiIEYm9keVwKCHsiaWQiOjd9ewQ=',
    ],
    [
      'encrypted',
      { encryption: { current: 'k1', keys: { k1: Buffer.alloc(32, 1) } } },
      'k1.rZlwmNRWUBWKqBiD.EBaWinuD48PZqemhbNn8DCluBM0vg2IHS/dBSavx8QybBgL3Y25bXm8nQmZjPqECnDHDwvbJ+VIiXoTFzK+Nxvop+cmUHqPCPukIhwlm+2xALKjCb/Ci3xmu56HBlHO9byrvt2Mj8/Uja8GqPAeHxw95lujmoCLirEGMfmizMG1AI7/OIJQ3kN3lebv6gXP5HwgHMpU=.qylk90GztR2T8m9nIOHSjA==',
    ],
  ])('the %s record of an HTTP response is replayed', async (_kind, options, response) => {
    const records = memoryRecords();
    const imports = [IdempotencyModule.forRoot({ records, ...options })];
    const app = await boot({ imports, controllers: [OrdersController] });
    const key = String.raw`<operation>:["","[\"POST /orders\",\"user-1\",\"abc\"]"]`;
    await records.acquire(key, 'owner', 'd0ca7b93b1b69c16f3a7ab22c44c8e49cb9aabb66e32b1060fab37302d982ee0', 60_000);
    await records.complete(key, 'owner', response, 60_000);
    await request(app.getHttpServer())
      .post('/orders')
      .set('Idempotency-Key', 'abc')
      .send({ sku: 'tea', amounts: [1, 2] })
      .expect(201, { id: 7 });
  });

  describe('an outcome in JSON', () => {
    const RESULT = { kind: 'result', data: 'stored' };

    async function withOutcome(outcome: object, options: Partial<IdempotencyModuleOptions> = {}) {
      const records = memoryRecords();
      const app = await boot({ imports: [IdempotencyModule.forRoot({ records, ...options })] });
      await records.acquire('key', 'owner', '', 60_000);
      await records.complete('key', 'owner', outcome, 60_000);
      return app.get(IdempotencyService);
    }

    it('is shown, and replayed as an exception', async () => {
      const exception = { type: 'ConflictException', status: 409, response: { code: 7 }, message: 'sold out' };
      const service = await withOutcome({ kind: 'exception', ...exception });
      expect((await service.inspect('key'))?.outcome).toEqual({ kind: 'response', status: 409, body: { code: 7 } });
      await expect(service.run('key', () => 'again')).rejects.toBeInstanceOf(ConflictException);
    });

    it('is not encrypted, so a module with keys needs allowUnencrypted', async () => {
      const encryption = { current: 'k1', keys: { k1: Buffer.alloc(32, 1) } };
      const strict = await withOutcome(RESULT, { encryption });
      await expect(strict.run('key', () => 'again')).rejects.toMatchObject({
        detail: expect.stringContaining('it is not encrypted'),
      });
      const lenient = await withOutcome(RESULT, { encryption: { ...encryption, allowUnencrypted: true } });
      expect(await lenient.run('key', () => 'again')).toBe('stored');
    });

    it('is given to a call that has lost its lease', async () => {
      const records = memoryRecords();
      const complete = records.complete.bind(records);
      records.complete = async (key, owner, _content, ttl) => !(await complete(key, owner, RESULT, ttl));
      const app = await boot({ imports: [IdempotencyModule.forRoot({ records, lockTtl: '1s' })] });
      expect(await app.get(IdempotencyService).run('key', () => 'own')).toBe('stored');
    });
  });

  it('a record has the digests of its request', async () => {
    @Controller()
    class Refunds {
      @Post('tenants/:tenant/orders/:id')
      @Idempotent('refund:<id>')
      async refund(@Param('id') id: string) {
        return id;
      }
    }
    const records = memoryRecords();
    const imports = [IdempotencyModule.forRoot({ records, scope: () => 'user-1' })];
    const app = await boot({ imports, controllers: [Refunds] });
    await request(app.getHttpServer()).post('/tenants/a/orders/7?note=x').send({ amount: 5 }).expect(201);
    const found = await records.inspect!('<operation>:["refund:*","refund:7"]');
    const content = Buffer.from((found as { response: string }).response.replace('plain.', ''), 'base64');
    expect(deserialize(content).origin).toEqual({
      caller: '07c8abc24d00f9b0598e7c33f0b528cb',
      path: '5243c92b37e04c5da5b0c1247c9e450d',
      query: '7c570b9aa7b8d35a786472c315979915',
      body: 'b7486ffb39be06fe6360433498d7e96d',
    });
  });
});

if (hasServer('redis')) {
  it('Redis', async () => {
    const { url } = await started(RedisServer.start());
    await writeLocks(redisStore({ url, ...TIMEOUTS }));
    await writeRecords(redisRecords({ url, ...TIMEOUTS }));
    expect(await readRedis(url)).toEqual([
      'idempotency:record:<operation>:["payment:*","payment:7"] (hash, expires) fingerprint=7fec20496cdc1307703708d8e3e32f55d2c1b088d95ec6d630833642cf13aacd response="plain./w9vIgRraW5kIgZyZXN1bHQiBGRhdGFvIgRwYWlkSQ57AXsC"',
      'idempotency:record:<operation>:["payment:*","payment:8"] (hash, expires) fingerprint=f676831c4ed5d1f2b9f0cc05116dc19487248022145653f64e3391fe56695596 owner=<token>',
      '{lock::<tick>:report:946695600000} (string, expires) <token>:<µs>:web-1',
      '{lock::export} (string, expires) *',
      '{lock::export}:holders (hash, expires) <token>=<ms>:2:<µs>:web-1',
      '{lock::order:7} (string, expires) <token>:<µs>:web-1',
      '{lock::order:7}:queue (list, expires) <token>:<token>:<ms>',
      '{lock}::fence (string) <µs>',
    ]);
    const redis = new Redis(url);
    cleanUps.push(() => redis.disconnect());
    await expectJsonReplayed(redisRecords({ url, ...TIMEOUTS }), (text) =>
      redis.hset('idempotency:record:<operation>:["payment:*","payment:7"]', 'response', text),
    );
    expect(new RedisKeys('lock', { clustered: true }).fence('order:7')).toBe('{lock#2709}::fence');
  });

  it('the token of a fenced key is that of the store, times 1024', async () => {
    const { url } = await started(RedisServer.start());
    const redis = new Redis(url);
    cleanUps.push(() => redis.disconnect());
    const app = await boot({ imports: [LockModule.forRoot({ store: redisStore({ url, ...TIMEOUTS }) })] });
    await redis.set('{lock}::fence', '9000000000000000');
    await app.get(LockService).withLock('stock', (lock) => fencedKey(redis, lock, 'stock').read('GET'));
    expect(await redis.get('{stock}::fencing-token')).toBe('9216000000000001024');
  });

  it('Redlock', async () => {
    const { url } = await started(RedisServer.start());
    await writeLocks(redlockStore({ urls: [url] }));
    expect(await readRedis(url)).toEqual([
      'lock::<tick>:report:946695600000 (string, expires) <token>:0:web-1',
      'lock::order:7 (string, expires) <token>:0:web-1',
    ]);
  });
}

if (hasServer('postgres')) {
  describe('PostgreSQL', () => {
    const TABLES = "SELECT tablename AS name FROM pg_tables WHERE schemaname = 'public'";

    async function connect() {
      const { url } = await started(PostgresServer.start());
      const client = new pg.Client(url);
      await client.connect();
      cleanUps.push(() => client.end());
      return { url, client, query: async (sql: string): Promise<Rows> => (await client.query(sql)).rows };
    }

    it('locks, claims and records', async () => {
      const { url, client, query } = await connect();
      await writeLocks(postgresStore({ connection: url, ...TIMEOUTS }));
      await writeRecords(postgresRecords({ connection: url, ...TIMEOUTS }));
      expect(await readTables(query, TABLES)).toEqual([
        'distributed_lock: id=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c key=order:7 owner=<token> label=web-1 holders=null acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock: id=0xd46aee08cc49f6d1eb41800c1d6bab4506c960c700cff0efffe490d7cb1de5e3 key=export owner=<token> label=web-1 holders=[["<token>",2,<ms>,<ms>,"web-1"]] acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock: id=0xe47132483f04798d25d524bd841ae2215afb3aec2f78adebb9757e489fcaf67a key=<tick>:report:946695600000 owner=<token> label=web-1 holders=null acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock_waiter: ticket=1 id=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c owner=<token> holder_limit=1 expires_at=<timestamp>',
        'idempotency_record: id=0x2f189ac628cc2663e9ddb68468abdd049bef08606a2732ad8c5126820783bb64 key=<operation>:["payment:*","payment:7"] owner=null fingerprint=7fec20496cdc1307703708d8e3e32f55d2c1b088d95ec6d630833642cf13aacd response="plain./w9vIgRraW5kIgZyZXN1bHQiBGRhdGFvIgRwYWlkSQ57AXsC" awaited=false expires_at=<timestamp>',
        'idempotency_record: id=0xb534731f234f30ed5c1a5761c7ab7afd1e144fe297c39f27ab4e2cb3f992a690 key=<operation>:["payment:*","payment:8"] owner=<token> fingerprint=f676831c4ed5d1f2b9f0cc05116dc19487248022145653f64e3391fe56695596 response=null awaited=false expires_at=<timestamp>',
      ]);
      expect(await query("SELECT distributed_lock_next_token('distributed_lock_fence')")).toHaveLength(1);
      await expectJsonReplayed(postgresRecords({ connection: url, ...TIMEOUTS }), (text) =>
        client.query('UPDATE idempotency_record SET response = $1 WHERE owner IS NULL', [text]),
      );
    });

    it('transaction locks and their records', async () => {
      const { client, query } = await connect();
      const features = ['transaction', 'once'] as const;
      for (const sql of [...features.flatMap((feature) => postgresSchema({ feature })), 'BEGIN']) await query(sql);
      await lockInTransaction(client, 'order:7');
      await lockInTransaction(client, 'order:7', { mode: 'row' });
      await onceInTransaction(client, 'payment:7', () => ({ paid: 7 }));
      const advisory = `SELECT to_hex(classid::bigint) || ' ' || to_hex(objid::bigint) || ' ' || objsubid AS id
        FROM pg_locks WHERE locktype = 'advisory' ORDER BY 1`;
      expect((await query(advisory)).map(({ id }) => id)).toEqual(['15e03a86 f3d71c03 2', '3338fa6a f3838581 2']);
      expect(await readTables(query, TABLES)).toEqual([
        'distributed_lock_once: id=0x8647b8fa6b67af83d4ae73e2cd7e1a0c974cb0d6d92edb04c6b997568c4a0fe3 key=payment:7 result=/w9vIgRwYWlkSQ57AQ== expires_at=<timestamp>',
        'distributed_lock_tx: key_hash=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c lock_key=order:7',
      ]);
    });
  });
}

if (hasServer('mysql')) {
  describe('MySQL', () => {
    const TABLES = 'SELECT table_name AS name FROM information_schema.tables WHERE table_schema = DATABASE()';

    async function connect() {
      const { url } = await started(MysqlServer.start());
      const connection = await mysql.createConnection(url);
      cleanUps.push(() => connection.end());
      return { url, connection, query: async (sql: string) => (await connection.query(sql))[0] as Rows };
    }

    it('locks, claims and records', async () => {
      const { url, connection, query } = await connect();
      await writeLocks(mysqlStore({ connection: url, ...TIMEOUTS }));
      await writeRecords(mysqlRecords({ connection: url, ...TIMEOUTS }));
      expect(await readTables(query, TABLES)).toEqual([
        'distributed_lock: id=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c fence=<µs> lock_key=order:7 owner=<token> label=web-1 holders=null acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock: id=0xd46aee08cc49f6d1eb41800c1d6bab4506c960c700cff0efffe490d7cb1de5e3 fence=<µs> lock_key=export owner=<token> label=web-1 holders=[["<token>",2,<ms>,<ms>,"web-1"]] acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock: id=0xe47132483f04798d25d524bd841ae2215afb3aec2f78adebb9757e489fcaf67a fence=<µs> lock_key=<tick>:report:946695600000 owner=<token> label=web-1 holders=null acquired_at=<timestamp> expires_at=<timestamp>',
        'distributed_lock_queued: id=1 queued_until=<timestamp>',
        'distributed_lock_waiter: ticket=1 id=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c owner=<token> holder_limit=1 expires_at=<timestamp>',
        'idempotency_record: id=0x2f189ac628cc2663e9ddb68468abdd049bef08606a2732ad8c5126820783bb64 lock_key=<operation>:["payment:*","payment:7"] owner=null fingerprint=7fec20496cdc1307703708d8e3e32f55d2c1b088d95ec6d630833642cf13aacd response="plain./w9vIgRraW5kIgZyZXN1bHQiBGRhdGFvIgRwYWlkSQ57AXsC" expires_at=<timestamp>',
        'idempotency_record: id=0xb534731f234f30ed5c1a5761c7ab7afd1e144fe297c39f27ab4e2cb3f992a690 lock_key=<operation>:["payment:*","payment:8"] owner=<token> fingerprint=f676831c4ed5d1f2b9f0cc05116dc19487248022145653f64e3391fe56695596 response=null expires_at=<timestamp>',
      ]);
      await expectJsonReplayed(mysqlRecords({ connection: url, ...TIMEOUTS }), (text) =>
        connection.query('UPDATE idempotency_record SET response = ? WHERE owner IS NULL', [text]),
      );
    });

    it('transaction locks and their records', async () => {
      const { connection, query } = await connect();
      for (const sql of [...mysqlSchema({ feature: 'once' }), 'BEGIN']) await query(sql);
      await lockInTransaction(connection, 'order:7');
      await onceInTransaction(connection, 'payment:7', () => ({ paid: 7 }));
      expect(await readTables(query, TABLES)).toEqual([
        'distributed_lock_once: id=0x8647b8fa6b67af83d4ae73e2cd7e1a0c974cb0d6d92edb04c6b997568c4a0fe3 record_key=payment:7 result=/w9vIgRwYWlkSQ57AQ== expires_at=<timestamp>',
        'distributed_lock_tx: key_hash=0x15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c lock_key=order:7 used_at=<timestamp>',
        'distributed_lock_tx: key_hash=0x3338fa6af3838581738061b13ae90ba1fd28d7636eb2987ade5a820ce83162d8 lock_key=once:payment:7 used_at=<timestamp>',
      ]);
    });
  });
}

it('SQLite', async () => {
  const { filename } = await started(new SqliteBackend());
  await writeLocks(sqliteStore({ filename }));
  await writeRecords(sqliteRecords({ filename }));
  const database = new Database(filename);
  cleanUps.push(() => database.close());
  for (const sql of [...sqliteSchema({ feature: 'once' }), 'BEGIN IMMEDIATE']) database.exec(sql);
  await onceInTransaction(database, 'payment:7', () => ({ paid: 7 }));
  // Only Linux has a boot ID, and with it a row in each clock table.
  const tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE '%_clock'";
  expect(await readTables((sql) => database.prepare(sql).all() as Rows, tables)).toEqual([
    'distributed_lock: key=<tick>:report:946695600000 owner=<token> label=web-1 holders=null fence=<µs> acquired_at=<ms> expires_at=<ms>',
    'distributed_lock: key=export owner=<token> label=web-1 holders=[["<token>",2,<ms>,<ms>,"web-1"]] fence=<µs> acquired_at=<ms> expires_at=<ms>',
    'distributed_lock: key=order:7 owner=<token> label=web-1 holders=null fence=<µs> acquired_at=<ms> expires_at=<ms>',
    'distributed_lock_fence: id=1 last=<µs>',
    'distributed_lock_once: key=payment:7 result=/w9vIgRwYWlkSQ57AQ== expires_at=<ms>',
    'distributed_lock_waiter: ticket=1 key=order:7 owner=<token> holder_limit=1 expires_at=<ms>',
    'idempotency_record: key=<operation>:["payment:*","payment:7"] owner=null fingerprint=7fec20496cdc1307703708d8e3e32f55d2c1b088d95ec6d630833642cf13aacd response="plain./w9vIgRraW5kIgZyZXN1bHQiBGRhdGFvIgRwYWlkSQ57AXsC" expires_at=<ms>',
    'idempotency_record: key=<operation>:["payment:*","payment:8"] owner=<token> fingerprint=f676831c4ed5d1f2b9f0cc05116dc19487248022145653f64e3391fe56695596 response=null expires_at=<ms>',
  ]);
  database.exec('COMMIT');
  await expectJsonReplayed(sqliteRecords({ filename }), (text) =>
    database.prepare('UPDATE idempotency_record SET response = ? WHERE owner IS NULL').run(text),
  );
});

it('the fingerprint and the spellings of a record of onceInTransaction()', async () => {
  const database = new Database(':memory:');
  cleanUps.push(() => database.close());
  for (const sql of [...sqliteSchema({ feature: 'once' }), 'BEGIN IMMEDIATE']) database.exec(sql);
  const fingerprint = { amount: 7 };
  await onceInTransaction(database, 'payment:65F1A2B3C4D5E6F7A8B9C0DE', () => ({ paid: 7 }));
  await onceInTransaction(database, 'payment:7', { fingerprint }, () => ({ paid: 7 }));
  await onceInTransaction(database, 'payment:8', { fingerprint, maxSize: 1 }, () => ({ paid: 7 }));
  expect(database.prepare('SELECT key, result FROM distributed_lock_once ORDER BY key').raw().all()).toEqual([
    ['payment:65f1a2b3c4d5e6f7a8b9c0de', '/w9vIgRwYWlkSQ57AQ=='],
    ['payment:7', '/w9vIgRwYWlkSQ57AQ==.d1224fc0bda40d986e663d6dee0eab3be5aa094af72aee52d4a5f97d0f5baa28'],
    ['payment:8', '-.d1224fc0bda40d986e663d6dee0eab3be5aa094af72aee52d4a5f97d0f5baa28'],
  ]);
});

if (hasServer('mongodb')) {
  it('MongoDB', async () => {
    const { url } = await started(MongodbServer.start());
    await writeLocks(mongodbStore({ url }));
    await writeRecords(mongodbRecords({ url }));
    const client = new MongoClient(url, { promoteBuffers: true });
    cleanUps.push(() => client.close());
    const collections = await client.db().collections();
    const lines: string[] = [];
    for (const collection of collections) {
      for (const { revision, sender, sequence, waiters, ...fields } of await collection.find().toArray()) {
        const queue = waiters && { waiters: JSON.stringify(waiters).replace(/"\d{4}-[^"]+Z"/, '<timestamp>') };
        const types = { revision: typeof revision, sender: typeof sender, sequence: typeof sequence };
        lines.push(lineOf(collection.collectionName, { ...fields, ...types, ...queue }));
      }
    }
    expect(masked(lines)).toEqual([
      'distributed_lock: _id=0x3a385775f833b3bc181be5707e51d9436085814568db7c8581cd49ef3d3b3cef label=web-1 fence=<µs> acquiredAt=<timestamp> key=order:7 owner=<token> expiresAt=<timestamp> sweepAt=<timestamp> revision=string sender=string sequence=number waiters=[{"owner":"<token>","until":<timestamp>}]',
      'distributed_lock: _id=0xd704093e8339734ac82a0a7529324ccbb569061b7289e8196b36fb0d3c5f5280 label=web-1 fence=<µs> acquiredAt=<timestamp> key=<tick>:report:946695600000 owner=<token> expiresAt=<timestamp> sweepAt=<timestamp> revision=string sender=string sequence=number waiters=[]',
      'idempotency_record: _id=0x6b5bdb7eb91b82e4c44e7d067ef7c095d3ffb95bce97b584359b4deffc1affdd fingerprint=f676831c4ed5d1f2b9f0cc05116dc19487248022145653f64e3391fe56695596 response=null key=<operation>:["payment:*","payment:8"] owner=<token> expiresAt=<timestamp> sweepAt=<timestamp> revision=string sender=string sequence=number',
      'idempotency_record: _id=0xc7eb5ad0fcc442da9f35ad93e9e06fa93753580dcaf2fc4d26facdf77e9764d7 fingerprint=7fec20496cdc1307703708d8e3e32f55d2c1b088d95ec6d630833642cf13aacd response="plain./w9vIgRraW5kIgZyZXN1bHQiBGRhdGFvIgRwYWlkSQ57AXsC" key=<operation>:["payment:*","payment:7"] owner=null expiresAt=<timestamp> sweepAt=<timestamp> revision=string sender=string sequence=number',
    ]);
    for (const collection of collections) {
      expect((await collection.indexes())[1]).toMatchObject({ key: { sweepAt: 1 }, expireAfterSeconds: 0 });
    }
    await expectJsonReplayed(mongodbRecords({ url }), (response) =>
      client.db().collection('idempotency_record').updateOne({ owner: null }, { $set: { response } }),
    );
  });
}

if (hasServer('etcd')) {
  it('etcd', async () => {
    const { url } = await started(EtcdServer.start());
    await writeLocks(etcdStore({ hosts: url, ...TIMEOUTS, connectTimeout: '30s', allowDataLoss: true }));
    const client = new Etcd3({ hosts: url });
    cleanUps.push(() => client.close());
    const { kvs } = await client.getAll().exec();
    const lines = kvs.map(({ key, value, lease }) =>
      `${String(key).replace(lease, '<lease>')} ${String(value)}`.trim(),
    );
    expect(masked(lines)).toEqual([
      'lock/15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c/<lease>.0.0 {"key":"order:7","owner":"<token>","label":"web-1"}',
      'lock/15e03a86f3d71c032fd597dfc3e881a56a01850467348d58f15af98c5715ea6c/<lease>.0.0 {"key":"order:7","owner":"<token>","label":"web-2"}',
      'lock/d46aee08cc49f6d1eb41800c1d6bab4506c960c700cff0efffe490d7cb1de5e3/<lease>.0.0 {"key":"export","owner":"<token>","label":"web-1","limit":2}',
      'lock/e47132483f04798d25d524bd841ae2215afb3aec2f78adebb9757e489fcaf67a/<lease>.0.0 {"key":"<tick>:report:946695600000","owner":"<token>","label":"web-1"}',
      'lock/sessions/<lease>',
      'lock/sessions/<lease>',
      'lock/sessions/<lease>',
    ]);
  });
}

if (hasServer('zookeeper')) {
  it('ZooKeeper', async () => {
    const { url } = await started(ZookeeperServer.start());
    await writeLocks(zookeeperStore({ connectionString: url, connectTimeout: '30s', allowDataLoss: true }));
    const client = await connectedClient(url);
    cleanUps.push(() => client.close());
    const childrenOf = (path: string) => promisify(client.getChildren.bind(client, path, undefined))();
    const dataOf = (path: string) => promisify<unknown>((done) => client.getData(path, undefined, done))();
    const lines: string[] = [];
    for (const node of await childrenOf('/locks')) {
      for (const entry of await childrenOf(`/locks/${node}`)) {
        const path = `/locks/${node}/${entry}`;
        lines.push(`${path} ${String(await dataOf(path))}`);
      }
    }
    expect(masked(lines)).toEqual([
      '/locks/1GruCMxJ9tHrQYAMHWurRQbJYMcAz_Dv_-SQ18sd5eM/<token>-2-0000000000 {"label":"web-1","key":"export"}',
      '/locks/5HEySD8EeY0l1SS9hBriIVr7OuwveK3ruXV-SJ_K9no/<token>-0000000000 {"label":"web-1","key":"<tick>:report:946695600000"}',
      '/locks/FeA6hvPXHAMv1Zffw-iBpWoBhQRnNI1Y8Vr5jFcV6mw/<token>-0000000000 {"label":"web-1","key":"order:7"}',
      '/locks/FeA6hvPXHAMv1Zffw-iBpWoBhQRnNI1Y8Vr5jFcV6mw/<token>-0000000001 {"label":"web-2","key":"order:7"}',
    ]);
  });
}
