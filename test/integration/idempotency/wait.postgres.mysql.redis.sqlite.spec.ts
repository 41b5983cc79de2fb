import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { Test } from '@nestjs/testing';
import { afterAll, describe, expect, it, jest } from '@jest/globals';
import Database from 'better-sqlite3';
import type { RecordStore } from '../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords } from '../../../lib/stores/sql/sqlite/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { codeOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { block, elapse, nextTurn } from '../../support/time.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';

const cleanUps = useCleanUps();
const servers = await Promise.all([PostgresServer.start(), MysqlServer.start(), RedisServer.start()]);
const [postgres, mysql, redis] = servers;
afterAll(() => Promise.all(servers.map((server) => server.stop())));

async function start(records: RecordStore): Promise<IdempotencyService> {
  const module = Test.createTestingModule({ imports: [IdempotencyModule.forRoot({ records })] });
  const app = await (await module.setLogger(silent).compile()).init();
  cleanUps.push(() => app.close());
  return app.get(IdempotencyService);
}

async function proxied(server: TestServer): Promise<{ proxy: TcpProxy; url: string }> {
  const proxy = await TcpProxy.start(server.port);
  cleanUps.push(() => proxy.stop());
  return { proxy, url: server.url.replace(`:${server.port}`, `:${proxy.port}`) };
}

/** Resolves when the next request for a record has failed. */
function nextFailure(records: RecordStore): Promise<unknown> {
  const acquire = records.acquire.bind(records);
  return new Promise((resolve) => {
    records.acquire = (...args) => {
      const reply = acquire(...args);
      reply.catch(resolve);
      return reply;
    };
  });
}

describe.each([
  ['PostgreSQL', postgres, postgresRecords],
  ['MySQL', mysql, mysqlRecords],
])('a burst on %s', (_, server, create) => {
  async function startSlow() {
    const { proxy, url } = await proxied(server);
    const records = create({ connection: url, maxConnections: 2, connectTimeout: '1s', commandTimeout: '10s' });
    const idempotency = await start(records);
    proxy.roundTrip = 20;
    return { records, idempotency, keys: Array.from({ length: 100 }, () => randomUUID()) };
  }

  it('queues for longer than connectTimeout, and runs each call once', async () => {
    const { idempotency, keys } = await startSlow();
    const body = jest.fn(() => 'done');
    const calls = [...keys, ...keys].map((key) => idempotency.run(key, body).catch(codeOf));
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['done']));
    expect(body).toHaveBeenCalledTimes(keys.length);
  });

  it('completes a record ahead of later renewals', async () => {
    const { records, keys } = await startSlow();
    const order: string[] = [];
    const renew = (key: string) => records.extend(key, 'owner', 1_000).then(() => order.push('renewal'));
    await Promise.all([
      ...keys.slice(0, 2).map(renew),
      records.complete('key', 'owner', 'done', 1_000).then(() => order.push('completion')),
      ...keys.slice(2, 30).map(renew),
    ]);
    expect(order.indexOf('completion')).toBeLessThan(20);
  });
});

const STORES: [string, TestServer, (url: string, commandTimeout?: number) => RecordStore][] = [
  ['PostgreSQL', postgres, (connection, commandTimeout) => postgresRecords({ connection, commandTimeout })],
  ['MySQL', mysql, (connection, commandTimeout) => mysqlRecords({ connection, commandTimeout })],
  ['Redis', redis, (url, commandTimeout) => redisRecords({ url, commandTimeout })],
];

describe.each(STORES)('calls beyond maxWaiters on %s survive a stall of the event loop', (_, server, create) => {
  /** Completes a key, and returns the function that repeats it 300 times and resolves to the distinct outcomes. */
  async function completed(records: RecordStore): Promise<() => Promise<Set<unknown>>> {
    const [idempotency, key] = [await start(records), randomUUID()];
    await idempotency.run(key, () => 'done');
    const repeat = () => idempotency.run(key, () => 'again').catch(codeOf);
    return async () => new Set(await Promise.all(Array.from({ length: 300 }, repeat)));
  }

  it('if the reply arrives during it', async () => {
    const repeatAll = await completed(create(server.url));
    await server.pause();
    cleanUps.push(() => server.resume());
    const outcomes = repeatAll();
    // After this phase of the event loop, timers run before I/O.
    await elapse(10).then(nextTurn);
    server.resume();
    block(1_200);
    expect(await outcomes).toEqual(new Set(['done']));
  });

  it('if it also delays the request', async () => {
    const { proxy, url } = await proxied(server);
    // The proxy stalls with this process, so the store's own timeout has to outlast that.
    const repeatAll = await completed(create(url, 10_000));
    proxy.roundTrip = 20;
    const outcomes = repeatAll();
    block(1_200);
    expect(await outcomes).toEqual(new Set(['done']));
  });
});

describe.each(STORES)('a stall of %s', (_, server, create) => {
  it('is waited out', async () => {
    const { proxy, url } = await proxied(server);
    const records = create(url);
    const idempotency = await start(records);
    await idempotency.run(randomUUID(), () => 'connected');
    const failed = nextFailure(records);
    proxy.dropReplies();
    const call = idempotency.run(randomUUID(), { lockTtl: '1h' }, () => 'done').catch(codeOf);
    await failed;
    proxy.cut();
    proxy.heal();
    expect(await call).toBe('done');
  });

  it('ends a call when its wait does, and leaves its key free', async () => {
    // The command timeout outlasts the test.
    const idempotency = await start(create(server.url, 600_000));
    const [key, body] = [randomUUID(), jest.fn()];
    await server.pause();
    cleanUps.push(() => server.resume());
    const call = idempotency.run(key, { wait: 100, lockTtl: '1h' }, body).catch(codeOf);
    expect(await call).toBe('LOCK_UNAVAILABLE');
    server.resume();
    expect(await idempotency.run(key, () => 'next')).toBe('next');
    expect(body).not.toHaveBeenCalled();
  });
});

it('gives a whole lease to a call whose earlier request has taken the key', async () => {
  const records = postgresRecords({ connection: postgres.url, table: 'aged' });
  const idempotency = await start(records);
  const acquire = records.acquire.bind(records);
  jest.spyOn(records, 'acquire').mockImplementationOnce(async (...args) => {
    await acquire(...args);
    await postgres.query("UPDATE aged SET expires_at = now() + interval '1 minute'");
    throw new Error('the reply was lost');
  });
  const read = () => postgres.query("SELECT expires_at > now() + interval '50 minutes' AS whole FROM aged");
  expect(await idempotency.run('key', { lockTtl: '1h' }, read)).toEqual([{ whole: true }]);
});

it('waits for an SQLite file that another connection has locked', async () => {
  const filename = join(redis.folder, 'records.db');
  const records = sqliteRecords({ filename, commandTimeout: '50ms' });
  const idempotency = await start(records);
  const other = new Database(filename).exec('BEGIN IMMEDIATE');
  const failed = nextFailure(records);
  const call = idempotency.run('key', () => 'done').catch(codeOf);
  await failed;
  other.close();
  expect(await call).toBe('done');
});

it('passes on the error that a returned stream emits while the record is written', async () => {
  const { proxy, url } = await proxied(redis);
  const idempotency = await start(redisRecords({ url }));
  proxy.roundTrip = 20;
  const stream = await idempotency.run(randomUUID(), () => createReadStream('missing.pdf'));
  expect(await once(stream, 'error')).toMatchObject([{ code: 'ENOENT' }]);
});
