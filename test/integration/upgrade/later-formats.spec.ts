// After a rollback, this release meets data in unknown forms. The specs of etcd and ZooKeeper cover those stores.
import { describe, expect, it } from '@jest/globals';
import { Controller, Post } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import Database from 'better-sqlite3';
import { Redis } from 'ioredis';
import { MongoClient, type Document } from 'mongodb';
import mysql from 'mysql2/promise';
import { serialize } from 'node:v8';
import pg from 'pg';
import supertest from 'supertest';
import type { LockMode, LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteSchema, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { storeOpener, useCleanUps, useServer } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { NEVER, newOwner, request, take } from '../../support/stores/requests.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { until } from '../../support/time.js';

const PERMITS: LockMode = { kind: 'permits', limit: 2 };
const MODES: LockMode[] = [{ kind: 'exclusive', limit: 1 }, { kind: 'shared', limit: Infinity }, PERMITS];
const NOT_REPLAYABLE = { code: 'IDEMPOTENCY_NOT_REPLAYABLE', detail: expect.stringContaining('later release') };

const cleanUps = useCleanUps();
const opened = storeOpener(cleanUps);

/** Expects that `key` admits nobody, also after a clean-up, and that an operator can see it and free it. */
async function expectHeld(store: LockStore, read: () => Promise<unknown>): Promise<void> {
  const before = await read();
  for (const mode of MODES.filter(({ kind }) => store.modes.includes(kind))) {
    const attempt = request('key', { mode });
    expect(await store.acquire(attempt)).toMatchObject({ acquired: false });
    await store.abandon('key', attempt.owner);
  }
  expect(await read()).toEqual(before);
  expect(await store.inspect('key')).toBeDefined();
  if (store.list) expect(await store.list({ prefix: 'key', limit: 10 })).toMatchObject([{ key: 'key' }]);
  expect(await store.forceRelease('key')).toBe(true);
  await (await take(store, 'key')).release();
}

@Controller()
class Payments {
  runs = 0;

  @Post('pay')
  @Idempotent('payment', { scope: 'global' })
  async pay(): Promise<number> {
    return (this.runs += 1);
  }
}

async function boot(records: RecordStore) {
  const imports = [IdempotencyModule.forRoot({ records })];
  const module = await Test.createTestingModule({ imports, controllers: [Payments] })
    .setLogger(silent)
    .compile();
  const app = await module.createNestApplication().init();
  cleanUps.push(() => app.close());
  return app;
}

/** Expects that a call does not run again once `rewrite` has changed its record, and leaves that record alone. */
async function expectDone(records: RecordStore, rewrite: () => Promise<unknown>, read: () => Promise<unknown>) {
  const service = (await boot(records)).get(IdempotencyService);
  const key = newOwner();
  await service.run(key, () => 'first');
  await rewrite();
  const before = await read();
  await expect(service.run(key, () => 'second')).rejects.toMatchObject(NOT_REPLAYABLE);
  expect(await read()).toEqual(before);
}

/** Values for the field `response` of a record. */
const RESPONSES = ['{"format":2}', 'null', '"zstd:KLUv/Q=="', '2|not JSON'];

describe('an outcome', () => {
  const plain = (outcome: unknown) => `plain.${serialize(outcome).toString('base64')}`;

  it.each<[string, unknown]>([
    ['of an unknown kind', plain({ kind: 'stream', chunks: [] })],
    ['of a kind that is not stored', plain({ kind: 'acquired' })],
    ['of a kind that every object has', plain({ kind: 'toString' })],
    ['that is not an object', plain(null)],
    ['with its result in another field', plain({ kind: 'result', value: 1 })],
    ['with its body in another field', plain({ kind: 'response', status: 201, headers: {}, chunks: ['1'] })],
    ['with a body of another type', plain({ kind: 'response', status: 201, headers: {}, body: { gzip: '' } })],
    ['with its status in another field', plain({ kind: 'exception', type: 'GoneException', code: 410 })],
    ['with a value of an unknown type', plain({ kind: 'result', data: new Error() })],
    ['in another version of the wire format', 'plain./39vewA='],
    ['in JSON, of an unknown kind', { kind: 'stream', chunks: [] }],
    ['in JSON, without its result', { kind: 'result' }],
    ['in JSON, with a body in base64', { kind: 'response', status: 201, headers: {}, body: { base64: 'MQ==' } }],
    ['in JSON, as a list', ['result', 1]],
  ])('%s is neither replayed nor run again', async (_, content) => {
    const records = memoryRecords();
    const complete = records.complete.bind(records);
    records.complete = (key, owner, _content, ttl) => complete(key, owner, content, ttl);
    const app = await boot(records);

    await app.get(IdempotencyService).run('key', () => 'first');
    await expect(app.get(IdempotencyService).run('key', () => 'second')).rejects.toMatchObject(NOT_REPLAYABLE);
    await supertest(app.getHttpServer()).post('/pay').expect(201);
    await supertest(app.getHttpServer()).post('/pay').expect(410);
    expect(app.get(Payments).runs).toBe(1);
  });
});

if (hasServer('redis')) {
  describe('on Redis', () => {
    const server = useServer(() => RedisServer.start());
    const HOLDERS = '{lock::key}:holders';

    async function connect() {
      const redis = new Redis(server().url);
      cleanUps.push(() => redis.disconnect());
      await redis.flushall();
      return { redis, store: await opened(redisStore({ url: server().url, ...TIMEOUTS })) };
    }

    it('a lock is held', async () => {
      const { redis, store } = await connect();
      await redis.set('{lock::key}', '{"format":2}', 'PX', NEVER);
      await expectHeld(store, () => redis.get('{lock::key}'));
    });

    it('a vote of Redlock is held', async () => {
      const { redis } = await connect();
      await redis.set('lock::key', '{"format":2}', 'PX', NEVER);
      const store = await opened(redlockStore({ urls: [server().url], nodeTimeout: '5s' }));
      await expectHeld(store, () => redis.get('lock::key'));
    });

    it.each(['with', 'without'])(
      'a holder %s an expiry is exclusive, and outlasts one that is known',
      async (expiry) => {
        const { redis, store } = await connect();
        const known = await take(store, 'key', { mode: PERMITS });
        const later = await take(store, 'key', { mode: PERMITS, ttl: NEVER });
        await redis.hset(HOLDERS, later.owner, '{"format":2}');
        if (expiry === 'without') await redis.persist(HOLDERS);

        expect(await store.renew!([{ hold: known, ttl: 10_000 }])).toEqual(['renewed']);
        expect(await known.release()).toBe(true);
        expect(await redis.hgetall(HOLDERS)).toEqual({ [later.owner]: '{"format":2}' });
        expect(await redis.pttl('{lock::key}')).toBeGreaterThan(NEVER / 2);
        await expectHeld(store, () => redis.hgetall(HOLDERS));
      },
    );

    it('a holder expires with its key', async () => {
      const { redis, store } = await connect();
      const later = await take(store, 'key', { mode: PERMITS, ttl: 1_000 });
      await redis.hset(HOLDERS, later.owner, '{"format":2}');
      await until(async () => (await store.acquire(request('key', { mode: PERMITS }))).acquired);
      expect(await redis.hexists(HOLDERS, later.owner)).toBe(0);
    });

    it.each([...RESPONSES.map((response) => ({ response })), { outcome: 'paid' }])('%j is done', async (fields) => {
      const { redis } = await connect();
      const name = async () => (await redis.keys('idempotency:record:*'))[0]!;
      const rewrite = async () =>
        redis
          .multi()
          .hset(await name(), fields)
          .hdel(await name(), 'response' in fields ? 'none' : 'response')
          .exec();
      const read = async () => redis.hgetall(await name());
      await expectDone(redisRecords({ url: server().url, ...TIMEOUTS }), rewrite, read);
    });

    it('a record with a fingerprint is done for a user who may not run EXISTS', async () => {
      const { redis } = await connect();
      await redis.call('ACL', 'SETUSER', 'app', 'on', '>password', '~*', '&*', '+@all', '-exists');
      await redis.hset('idempotency:record:later', { fingerprint: 'f', outcome: 'paid' });
      const records = await opened(redisRecords({ url: server().url.replace('//', '//app:password@'), ...TIMEOUTS }));
      expect(await records.acquire('new', 'owner', 'f', NEVER)).toEqual({ state: 'acquired' });
      expect(await records.acquire('later', 'owner', 'f', NEVER)).toEqual({ state: 'completed', fingerprint: 'f' });
      expect([await records.forget!('later'), await redis.exists('idempotency:record:later')]).toEqual([false, 1]);
    });
  });
}

interface SqlDatabase {
  readonly store: LockStore;
  readonly records: RecordStore;
  query(sql: string): Promise<Record<string, unknown>[]>;
}

function describeSql(name: string, useDatabase: () => () => Promise<SqlDatabase>): void {
  describe(`on ${name}`, () => {
    const connect = useDatabase();

    async function withHolders() {
      const { store, query } = await connect();
      await opened(store);
      await query('DELETE FROM distributed_lock');
      const read = async () => (await query('SELECT holders FROM distributed_lock'))[0]?.['holders'] as string;
      return { store, read, write: (holders: string) => query(`UPDATE distributed_lock SET holders = '${holders}'`) };
    }

    it.each(['{"format":2}', '2|not JSON', '[]'])('the holders %s are exclusive', async (holders) => {
      const { store, read, write } = await withHolders();
      await take(store, 'key', { mode: PERMITS, ttl: NEVER });
      await write(holders);
      await expectHeld(store, read);
    });

    it.each<[string, (entry: unknown[]) => unknown]>([
      ['as an object', ([owner]) => ({ owner })],
      ['with other fields', ([owner, limit]) => [owner, limit, 'session', '7', 'web-1']],
      ['with a further field', (entry) => [...entry, { weight: 2 }]],
    ])('a holder %s is exclusive, and outlasts one that is known', async (_, convert) => {
      const { store, read, write } = await withHolders();
      const known = await take(store, 'key', { mode: PERMITS });
      await take(store, 'key', { mode: PERMITS, ttl: NEVER });
      const [own, later] = JSON.parse(await read()) as unknown[][];
      await write(JSON.stringify([own, convert(later!)]));

      expect(await store.renew!([{ hold: known, ttl: 10_000 }])).toEqual(['renewed']);
      expect(await known.release()).toBe(true);
      expect(JSON.parse(await read())).toEqual([convert(later!)]);
      expect((await store.inspect('key'))?.remaining).toBeGreaterThan(NEVER / 2);
      await expectHeld(store, read);
    });

    it('a holder expires with its row', async () => {
      const { store, write } = await withHolders();
      await take(store, 'key', { mode: PERMITS, ttl: 1_000 });
      await write('[{"format":2}]');
      await until(async () => (await store.acquire(request('key', { mode: PERMITS }))).acquired);
      expect((await store.inspect('key'))?.holders).toHaveLength(1);
    });

    it.each(RESPONSES)('the record %s is done', async (response) => {
      const { records, query } = await connect();
      const rewrite = () => query(`UPDATE idempotency_record SET response = '${response}'`);
      await expectDone(records, rewrite, () => query('SELECT * FROM idempotency_record'));
    });
  });
}

if (hasServer('postgres')) {
  describeSql('PostgreSQL', () => {
    const server = useServer(() => PostgresServer.start());
    return async () => {
      const client = new pg.Client(server().url);
      await client.connect();
      cleanUps.push(() => client.end());
      const options = { connection: server().url, ...TIMEOUTS };
      const query = async (sql: string) => (await client.query(sql)).rows;
      return { store: postgresStore(options), records: postgresRecords(options), query };
    };
  });
}

if (hasServer('mysql')) {
  describeSql('MySQL', () => {
    const server = useServer(() => MysqlServer.start());
    return async () => {
      const client = await mysql.createConnection(server().url);
      cleanUps.push(() => client.end());
      const options = { connection: server().url, ...TIMEOUTS };
      const query = async (sql: string) => (await client.query(sql))[0] as Record<string, unknown>[];
      return { store: mysqlStore(options), records: mysqlRecords(options), query };
    };
  });
}

describeSql('SQLite', () => {
  const backend = useServer(async () => new SqliteBackend());
  return async () => {
    const { filename } = backend();
    const database = new Database(filename);
    cleanUps.push(() => database.close());
    const query = async (sql: string) => {
      const statement = database.prepare<[], Record<string, unknown>>(sql);
      return statement.reader ? statement.all() : [{ ...statement.run() }];
    };
    return { store: sqliteStore({ filename }), records: sqliteRecords({ filename }), query };
  };
});

it.each(['/39vewA=', 'zstd:KLUv/Q==', '!'])('the result %s of onceInTransaction() is done', async (result) => {
  const database = new Database(':memory:');
  cleanUps.push(() => database.close());
  for (const sql of [...sqliteSchema({ feature: 'once' }), 'BEGIN']) database.exec(sql);
  await onceInTransaction(database, 'key', () => 'first');
  database.prepare('UPDATE distributed_lock_once SET result = ?').run(result);
  await expect(onceInTransaction(database, 'key', () => 'second')).rejects.toMatchObject(NOT_REPLAYABLE);
  expect(database.prepare('SELECT result FROM distributed_lock_once').all()).toEqual([{ result }]);
});

if (hasServer('mongodb')) {
  describe('on MongoDB', () => {
    const server = useServer(() => MongodbServer.start());
    const EXPIRIES: Document[] = [
      { $set: { expiresAt: 1 } },
      { $set: { expiresAt: { session: 7 } } },
      { $set: { expiresAt: null } },
      { $rename: { expiresAt: 'until' } },
    ];

    async function collectionOf(name: string) {
      const client = new MongoClient(server().url);
      cleanUps.push(() => client.close());
      const collection = client.db().collection(name);
      await collection.deleteMany();
      return { change: (update: Document) => collection.updateMany({}, update), read: () => collection.findOne() };
    }

    it.each(EXPIRIES)('a lock after %j is held', async (update) => {
      const { change, read } = await collectionOf('distributed_lock');
      const store = await opened(mongodbStore({ url: server().url }));
      await take(store, 'key', { ttl: NEVER });
      await change(update);
      await expectHeld(store, read);
    });

    it.each([
      ...[...RESPONSES, { format: 2 }].map((response) => ({ $set: { response } })),
      ...EXPIRIES.map((update) => ({ ...update, $set: { ...(update['$set'] as Document), response: '{}' } })),
    ])('a record after %j is done', async (update) => {
      const { change, read } = await collectionOf('idempotency_record');
      await expectDone(mongodbRecords({ url: server().url }), () => change(update), read);
    });
  });
}
