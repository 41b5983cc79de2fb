import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { postgresStore, type PostgresStoreOptions } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { PgBouncer, type PgBouncerOptions } from '../../../../tools/servers/pgbouncer.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();

const url = backend.directUrl;

async function engine(options: Partial<PostgresStoreOptions>): Promise<TestEngine> {
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

let keys = 0;
const newKey = (): string => `key:${(keys += 1)}`;

async function bouncer(mode: PgBouncerOptions['mode']): Promise<string> {
  const started = await PgBouncer.start({ target: url, mode });
  cleanUps.push(() => started.stop());
  return started.url;
}

test.each(['session', 'statement'] as const)('works with %s pooling', async (mode) => {
  const connection = await bouncer(mode);
  const [a, b] = [await engine({ connection }), await engine({ connection })];
  const key = newKey();
  const hold = await a.acquire(key);
  const waiting = b.acquire(key);
  await untilQueued(a.store, key);
  await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
});

test('ignores a search_path that another client has left in a pooled session', async () => {
  const pooler = await PgBouncer.start({ target: url, mode: 'transaction', poolSize: 1 });
  cleanUps.push(() => pooler.stop());
  const other = new pg.Client(pooler.url);
  await other.connect();
  await other.query('CREATE SCHEMA tenant; SET search_path = tenant').finally(() => other.end());
  const [pooled, direct, key] = [await engine({ connection: pooler.url }), await engine({ connection: url }), newKey()];
  await direct.acquire(key);
  await expect(pooled.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
});

/** Returns the channels, prepared statements, settings and advisory locks of all sessions of a transaction pooler. */
async function sessionState(connection: string, poolSize: number): Promise<unknown[]> {
  const clients = Array.from({ length: poolSize }, () => new pg.Client(connection));
  const state: unknown[] = [];
  for (const client of clients) {
    await client.connect();
    // Occupies the session, so that the next client gets another.
    await client.query('BEGIN');
    const { rows } = await client.query<{ name: string }>(`SELECT pg_listening_channels() AS name
      UNION ALL SELECT name FROM pg_prepared_statements
      UNION ALL SELECT name FROM pg_settings WHERE source = 'session' AND setting <> reset_val
      UNION ALL SELECT locktype FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()`);
    state.push(...rows);
  }
  for (const client of clients) await client.query('COMMIT').then(() => client.end());
  return state;
}

test.each([
  { poolSize: 1, roundRobin: false },
  { poolSize: 4, roundRobin: false },
  { poolSize: 2, roundRobin: true },
])('polls with transaction pooling, and leaves nothing in the sessions: %j', async (options) => {
  const pooler = await PgBouncer.start({ ...options, target: url, mode: 'transaction' });
  cleanUps.push(() => pooler.stop());
  const before = await sessionState(pooler.url, options.poolSize);
  const { store } = await engine({ connection: pooler.url, pollInterval: HOUR });
  const key = newKey();
  const hold = await take(store, key, { ttl: HOUR });
  let polls = 0;
  const waiting = take(store, key, { wait: true, onStatus: () => (polls += 1) });
  // Leaves a listener the time to subscribe.
  await until(() => polls > 25);
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);

  // The store is still open, so this is also what a killed process leaves.
  expect(await sessionState(pooler.url, options.poolSize)).toEqual(before);
  expect(pooler.log).not.toContain('WARNING');
});
