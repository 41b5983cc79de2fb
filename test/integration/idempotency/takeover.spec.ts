// A repeat reports that it has taken over from a crashed process.
import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import Database from 'better-sqlite3';
import { IdempotencyModule, IdempotencyService, type RecordStore } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { mongodbRecords } from '../../../lib/stores/mongodb/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords } from '../../../lib/stores/sql/sqlite/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { storeOpener, useCleanUps, useServer } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './takeover.worker.js';

const MINUTE = 60_000;
const TAKEOVER = { state: 'acquired', isTakeover: true };

const cleanUps = useCleanUps();
const opened = storeOpener(cleanUps);

interface Backend {
  readonly name: Parameters<typeof hasServer>[0];
  readonly start: () => Promise<{ readonly url: string; stop(): unknown }>;
  readonly create: (url: string) => RecordStore;
}

async function startSqlite() {
  const backend = new SqliteBackend();
  return { url: `sqlite:${backend.filename}`, stop: () => backend.stop() };
}

const BACKENDS: Backend[] = [
  {
    name: 'postgres',
    start: () => PostgresServer.start(),
    create: (connection) => postgresRecords({ connection, ...TIMEOUTS }),
  },
  {
    name: 'mysql',
    start: () => MysqlServer.start(),
    create: (connection) => mysqlRecords({ connection, ...TIMEOUTS }),
  },
  { name: 'sqlite', start: startSqlite, create: (url) => sqliteRecords({ filename: url.replace('sqlite:', '') }) },
  { name: 'mongodb', start: () => MongodbServer.start(), create: (url) => mongodbRecords({ url }) },
  { name: 'redis', start: () => RedisServer.start(), create: (url) => redisRecords({ url, ...TIMEOUTS }) },
];

describe.each(BACKENDS.filter(({ name }) => hasServer(name)))('on $name', ({ name, start, create }) => {
  const server = useServer(start);
  // Redis deletes an expired key.
  const reasons = name === 'redis' ? [] : ['takeover'];

  it('only the caller that replaces an expired lease can be told of it', async () => {
    const records = await opened(create(server().url));
    await records.acquire('race', 'crashed', '', 1);
    await until(async () => (await records.inspect!('race')) === undefined);
    const found = await Promise.all(['a', 'b', 'c', 'd'].map((owner) => records.acquire('race', owner, '', MINUTE)));
    expect(found.filter(({ state }) => state === 'acquired')).toEqual([
      name === 'redis' ? { state: 'acquired' } : TAKEOVER,
    ]);
  });

  it(`the repeat of a killed call reports [${reasons.join()}], and no other call does`, async () => {
    const { url } = server();
    const records = create(url);
    const module = Test.createTestingModule({ imports: [IdempotencyModule.forRoot({ records })] });
    const app = await (await module.setLogger(silent).compile()).init();
    cleanUps.push(() => app.close());
    const service = app.get(IdempotencyService);
    const events: object[] = [];
    service.on('possibleDuplicate', ({ key, reason }) => events.push({ key, reason }));

    const worker = await WorkerProcess.launch<Commands>('test/integration/idempotency/takeover.worker.ts', url);
    await expect(worker.remote.dieDuring('pay').finally(() => worker.kill())).rejects.toThrow('SIGKILL');
    await until(async () => (await service.inspect('pay')) === undefined);
    // The first call of a store sweeps.
    await service.run('other', () => 0);

    expect([await service.run('pay', () => 1), await service.run('pay', () => 2)]).toEqual([1, 1]);
    await service.forget('pay');
    expect(await service.run('pay', () => 3)).toBe(3);
    expect(events).toEqual(reasons.map((reason) => ({ key: 'pay', reason })));
  });
});

it('the memory store reports the expired lease of another owner', async () => {
  const clock = manualClock();
  const records = memoryRecords({ clock });
  await records.acquire('key', 'stalled', '', 1);
  await clock.advance(MINUTE);
  expect(await records.acquire('key', 'next', '', MINUTE)).toEqual(TAKEOVER);
});

it('SQLite sweeps an expired lease after ten minutes', async () => {
  const backend = new SqliteBackend();
  cleanUps.push(() => backend.stop());
  const records = await opened(sqliteRecords({ filename: backend.filename }));
  await records.acquire('old', 'crashed', '', MINUTE);
  await records.acquire('recent', 'crashed', '', 3 * MINUTE);
  const database = new Database(backend.filename);
  database.exec(`UPDATE idempotency_record SET expires_at = expires_at - ${12 * MINUTE}`).close();
  for (const key of ['a', 'b', 'c']) await records.acquire(key, 'other', '', MINUTE);
  expect(await records.acquire('old', 'next', '', MINUTE)).toEqual({ state: 'acquired' });
  expect(await records.acquire('recent', 'next', '', MINUTE)).toEqual(TAKEOVER);
});
