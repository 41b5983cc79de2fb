import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgresRecords, postgresSchema, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { lockInTransaction } from '../../../../lib/transaction/index.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { until } from '../../../support/time.js';
import {
  documentedCleanUps,
  MAX_ROWS_READ,
  ROWS,
  sweepAll,
  useLocks,
  useOnceAndFence,
  useRecords,
} from '../sql/large-tables.js';
import { inTransaction, locks, records, startAndUse } from '../sql/sql-features.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const server = await PostgresServer.start({ autovacuum: 'off' });
afterAll(() => server.stop());

const ID = 'sha256(int4send(n))';
const LIVE = "now() + interval '1 day' + n * interval '1 second'";
// Beyond the time for which a sweep spares the lease of a record.
const EXPIRED = "now() - (3600 + n) * interval '1 second'";

const fill = (table: string, values: string, rows = ROWS) =>
  server.query(`INSERT INTO ${table} SELECT ${values} FROM generate_series(1, ${rows}) AS n`);
const numberOf = async (query: string) => Number((await server.query(`SELECT (${query}) AS value`))[0]!['value']);

beforeAll(async () => {
  for (const feature of ['locks', 'records', 'transaction', 'once'] as const)
    await server.query(postgresSchema({ feature }).join(';'));
  await server.query('CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint)');
  await fill('account', 'n');
  await fill('distributed_lock', `${ID}, n, n, '', NULL, now(), ${LIVE}`);
  // A ticket lasts for seconds, so only expired ones can accumulate.
  await fill('distributed_lock_waiter (id, owner, expires_at)', `${ID}, n, ${EXPIRED}`);
  await fill('idempotency_record', `${ID}, n, NULL, '', '1', false, ${LIVE}`);
  await fill('distributed_lock_tx', `${ID}, n`);
  await fill('distributed_lock_once', `${ID}, n, '-', ${LIVE}`);
  await server.query('ANALYZE');
}, 180_000);

/** Counts the rows that were read, less three for each that was deleted: the number of sweeps depends on timing. */
async function rowsRead(work: () => Promise<unknown>): Promise<number> {
  const total = async (): Promise<number> => {
    // Sessions flush their statistics when they end.
    await until(async () => (await numberOf('SELECT sum(numbackends) FROM pg_stat_database')) === 1);
    return numberOf('SELECT sum(seq_tup_read + idx_tup_fetch - 3 * n_tup_del) FROM pg_stat_user_tables');
  };
  const before = await total();
  await work();
  return (await total()) - before;
}

describe.each(['force_custom_plan', 'force_generic_plan'])('with %s, no table is scanned by', (mode) => {
  const connection = { connectionString: server.url, options: `-c plan_cache_mode=${mode}` };

  it('locks', async () => {
    expect(await rowsRead(() => useLocks(postgresStore({ ...TIMEOUTS, connection })))).toBeLessThan(MAX_ROWS_READ);
  });

  it('records', async () => {
    expect(await rowsRead(() => useRecords(postgresRecords({ ...TIMEOUTS, connection })))).toBeLessThan(MAX_ROWS_READ);
  });

  it('transactions, fences and the clean-up of the guides', async () => {
    const client = new pg.Client(connection);
    const feature = inTransaction(
      () => client.connect().then(() => client),
      async (tx, key) => {
        await lockInTransaction(tx, key, { mode: 'row', fencing: true });
        await useOnceAndFence(tx);
        for (const text of documentedCleanUps('postgres')) await tx.query(text);
      },
    );
    expect(await rowsRead(() => feature.use())).toBeLessThan(MAX_ROWS_READ);
  });
});

describe.each([
  {
    feature: 'locks',
    create: (table: string) => locks(postgresStore({ ...TIMEOUTS, connection: server.url, table })),
    values: `${ID}, n, n, '', NULL, '2000-01-01'`,
  },
  {
    feature: 'records',
    create: (table: string) => records(postgresRecords({ ...TIMEOUTS, connection: server.url, table })),
    // A third of the calls are in flight.
    values: `${ID}, n, CASE WHEN n % 3 = 0 THEN n END, '', '1', false`,
  },
] as const)('the store for $feature', ({ feature, create, values }) => {
  it('sweeps a backlog, and keeps the live rows in it', async () => {
    const table = `backlog_${feature}`;
    await server.query(postgresSchema({ feature, table }).join(';'));
    // The expired rows do not fill the last batch, which therefore has room for live ones.
    await fill(table, `${values}, CASE WHEN n % 2 = 0 THEN ${LIVE} ELSE ${EXPIRED} END`, 3_100);
    await sweepAll(create(table), () => numberOf(`SELECT count(*) FROM ${table} WHERE expires_at < now()`));
    expect(await numberOf(`SELECT count(*) FROM ${table} WHERE expires_at > now() + interval '1 hour'`)).toBe(1_550);
  });

  it('starts and works although every sweep fails', async () => {
    const table = `unsweepable_${feature}`;
    await server.query(postgresSchema({ feature, table }).join(';'));
    await fill(table, `${values}, ${EXPIRED}`, 1);
    await server.query(`CREATE TABLE ${table}_user (id bytea PRIMARY KEY REFERENCES ${table})`);
    await fill(`${table}_user`, ID, 1);
    await (await startAndUse(create(table))).close();
  });
});

it('a sweep keeps the live tickets', async () => {
  const table = 'queue';
  const count = (condition: string) => numberOf(`SELECT count(*) FROM ${table}_waiter WHERE ${condition}`);
  await server.query(postgresSchema({ table }).join(';'));
  await fill(
    `${table}_waiter (id, owner, expires_at)`,
    `${ID}, n, CASE WHEN n % 2 = 0 THEN ${LIVE} ELSE ${EXPIRED} END`,
    10,
  );
  await sweepAll(locks(postgresStore({ ...TIMEOUTS, connection: server.url, table })), () =>
    count('expires_at < now()'),
  );
  expect(await count('true')).toBe(5);
});

it('records are swept while calls keep every connection busy', async () => {
  const table = 'busy';
  await server.query(postgresSchema({ feature: 'records', table }).join(';'));
  await fill(table, `${ID}, n, NULL, '', '1', false, ${EXPIRED}`, 3_000);
  const feature = records(postgresRecords({ ...TIMEOUTS, connection: server.url, table, maxConnections: 2 }));
  await feature.start();
  const done = new AbortController();
  const callers = Array.from({ length: 20 }, async () => {
    while (!done.signal.aborted) await feature.use();
  });
  try {
    await until(async () => (await numberOf(`SELECT count(*) FROM ${table} WHERE expires_at < now()`)) === 0);
  } finally {
    done.abort();
    await Promise.all(callers).finally(() => feature.close());
  }
});
