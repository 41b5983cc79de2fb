// "The gap" of docs/guides/idempotency.md: a process dies at each step, with @Idempotent() and onceInTransaction().
import { afterAll, expect, it, test } from '@jest/globals';
import { Test } from '@nestjs/testing';
import pg from 'pg';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './crashes.worker.js';
import { startPayments, type Moment } from './payments.js';

const postgres = await PostgresServer.start();
const database = new pg.Pool({ connectionString: postgres.url });
for (const text of [...postgresSchema({ feature: 'once' }), 'CREATE TABLE effect (key text NOT NULL)'])
  await database.query(text);
const payments = await startPayments(postgres.url, () => undefined);
afterAll(async () => {
  await payments.close();
  await database.end();
  await postgres.stop();
});

const RUNS_AGAIN = { runsAgain: true };
const GETS_THE_RESULT = { runsAgain: false };

it.each<[Moment, 'transaction' | 'decorator', { effects: number; runsAgain: boolean }]>([
  ['before the body', 'transaction', { effects: 1, ...RUNS_AGAIN }],
  ['before the body', 'decorator', { effects: 1, ...RUNS_AGAIN }],
  ['during the body', 'transaction', { effects: 1, ...RUNS_AGAIN }],
  ['during the body', 'decorator', { effects: 2, ...RUNS_AGAIN }],
  ['before the record', 'transaction', { effects: 1, ...RUNS_AGAIN }],
  ['before the record', 'decorator', { effects: 2, ...RUNS_AGAIN }],
  ['before the response', 'transaction', { effects: 1, ...GETS_THE_RESULT }],
  ['before the response', 'decorator', { effects: 1, ...GETS_THE_RESULT }],
])('a process that dies %s, by %s: %o', async (moment, by, expected) => {
  const worker = await WorkerProcess.launch<Commands>('test/integration/idempotency/crashes.worker.ts', postgres.url);
  const key = `${moment} ${by}`;
  await expect(worker.remote.dieAt(moment, by, key).finally(() => worker.kill())).rejects.toThrow('SIGKILL');
  const response = await payments.pay(by, key);
  const { rows } = await database.query<{ count: string }>('SELECT count(*) FROM effect WHERE key = $1', [key]);
  expect({ effects: Number(rows[0]!.count), runsAgain: response === `by ${process.pid}` }).toEqual(expected);
  expect(await payments.pay(by, key)).toBe(response);
});

test('nothing runs while the record store is down, and a result is returned even if it cannot be stored', async () => {
  const redis = await RedisServer.start();
  const records = redisRecords({ url: redis.url, commandTimeout: 2_000 });
  const module = Test.createTestingModule({ imports: [IdempotencyModule.forRoot({ records, lockTtl: 1_000 })] });
  const app = await (await module.setLogger(silent).compile()).init();
  const idempotency = app.get(IdempotencyService);
  let runs = 0;
  const body = async () => {
    if (runs === 0) await redis.kill();
    return (runs += 1);
  };
  try {
    expect(await idempotency.run('k', body)).toBe(1);
    await expect(idempotency.run('k', { wait: 0 }, body)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await expect(idempotency.forget('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(runs).toBe(1);
    await redis.restart();
    // The client reconnects in the background.
    await until(() => idempotency.run('probe', async () => true).catch(() => false));
    expect(await idempotency.run('k', body)).toBe(2);
  } finally {
    await app.close();
    await redis.stop();
  }
});
