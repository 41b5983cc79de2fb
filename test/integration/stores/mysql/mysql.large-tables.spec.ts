import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import { mysqlRecords, mysqlSchema, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { lockInTransaction } from '../../../../lib/transaction/index.js';
import { MysqlServer, onMysql } from '../../../../tools/servers/mysql-server.js';
import {
  documentedCleanUps,
  MAX_ROWS_READ,
  ROWS,
  sweepAll,
  useLocks,
  useOnceAndFence,
  useRecords,
} from '../sql/large-tables.js';
import { locks, records } from '../sql/sql-features.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const server = await MysqlServer.start({
  args: [
    '--innodb-buffer-pool-size=256M',
    '--innodb-doublewrite=0',
    onMysql ? '--innodb-redo-log-capacity=256M' : '--innodb-log-file-size=256M',
  ],
});
const admin = await mysql.createConnection({ uri: server.url, multipleStatements: true });
afterAll(async () => {
  await admin.end();
  await server.stop();
});
const options = { ...TIMEOUTS, connection: server.url };

// Spread like hashes, but in ascending order, which is much faster to insert.
const ID = "UNHEX(RPAD(LPAD(HEX(id * 20000), 8, '0'), 64, '0'))";
const LIVE = 'UTC_TIMESTAMP() + INTERVAL 86400 + id SECOND';
// Beyond the time for which a sweep spares the lease of a record.
const EXPIRED = 'UTC_TIMESTAMP() - INTERVAL 3600 + id SECOND';
const LOCK = `${ID}, id, id, id, '', NULL, '2000-01-01'`;
// A third of the calls are in flight.
const RECORD = `${ID}, id, IF(id % 3 = 0, id, NULL), '', '1'`;

const fill = (table: string, values: string, rows = ROWS) =>
  admin.query(`INSERT INTO ${table} SELECT ${values} FROM account WHERE id <= ${rows}; ANALYZE TABLE ${table}`);
const rowsOf = async (query: string) => (await admin.query<mysql.RowDataPacket[]>(query))[0];

beforeAll(async () => {
  for (const feature of ['locks', 'records', 'transaction', 'once'] as const)
    await admin.query(mysqlSchema({ feature }).join(';'));
  await admin.query('CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint)');
  await admin.query('INSERT INTO account (id) VALUES ?', [Array.from({ length: ROWS }, (_, index) => [index + 1])]);
  await fill('distributed_lock', `${LOCK}, ${LIVE}`);
  // A ticket lasts for seconds, so only expired ones can accumulate.
  await fill('distributed_lock_waiter', `id, ${ID}, id, 1, ${EXPIRED}`);
  await fill('idempotency_record', `${RECORD}, ${LIVE}`);
  await fill('distributed_lock_tx', `${ID}, id, NOW()`);
  await fill('distributed_lock_once', `${ID}, id, '-', ${LIVE}`);
}, 180_000);

/** Counts the rows that were read, less six for each that was deleted: the number of sweeps depends on timing. */
async function rowsRead(work: () => Promise<unknown>): Promise<number> {
  const status = async (pattern: string) =>
    (await rowsOf(`SHOW GLOBAL STATUS LIKE '${pattern}'`)).reduce((sum, row) => sum + Number(row['Value']), 0);
  const total = async () => (await status('Handler_read%')) - 6 * (await status('Handler_delete'));
  const before = await total();
  await work();
  return (await total()) - before;
}

describe('no table is scanned by', () => {
  it('locks', async () => {
    expect(await rowsRead(() => useLocks(mysqlStore(options)))).toBeLessThan(MAX_ROWS_READ);
  });

  it('records', async () => {
    expect(await rowsRead(() => useRecords(mysqlRecords(options)))).toBeLessThan(MAX_ROWS_READ);
  });

  it('records, when many have expired', async () => {
    await admin.query(
      `UPDATE idempotency_record SET expires_at = '2020-01-01' WHERE id > X'80'; ANALYZE TABLE idempotency_record`,
    );
    expect(await rowsRead(() => useRecords(mysqlRecords(options)))).toBeLessThan(MAX_ROWS_READ);
  });

  it('transactions, fences and the clean-up of the guides', async () => {
    await admin.query("UPDATE distributed_lock_once SET expires_at = '2020-01-01' LIMIT 7");
    await admin.query("UPDATE distributed_lock_tx SET used_at = '2020-01-01' LIMIT 7");
    const read = await rowsRead(async () => {
      await admin.query('BEGIN');
      await lockInTransaction(admin, 'key', { fencing: true });
      await useOnceAndFence(admin);
      await admin.query('COMMIT');
      for (const text of documentedCleanUps('mysql'))
        expect((await admin.query(text))[0]).toMatchObject({ affectedRows: 7 });
    });
    expect(read).toBeLessThan(MAX_ROWS_READ);
  });
});

it.each([
  { feature: 'locks', create: (table: string) => locks(mysqlStore({ ...options, table })), values: LOCK },
  { feature: 'records', create: (table: string) => records(mysqlRecords({ ...options, table })), values: RECORD },
] as const)(
  'the store for $feature sweeps a backlog, except for live and locked rows',
  async ({ feature, create, values }) => {
    const table = `backlog_${feature}`;
    const count = async (condition: string) => (await rowsOf(`SELECT 1 FROM ${table} WHERE ${condition}`)).length;
    await admin.query(mysqlSchema({ feature, table }).join(';'));
    // The expired rows do not fill the last batch, which therefore has room for live ones.
    await fill(table, `${values}, IF(id % 2 = 0, ${LIVE}, ${EXPIRED})`, 3_100);
    const other = await mysql.createConnection(server.url);
    try {
      const [locked] = await rowsOf(`SELECT id FROM ${table} WHERE lock_key = '1'`);
      await other.query('BEGIN');
      await other.query(`SELECT 1 FROM ${table} WHERE id = ? FOR UPDATE`, [locked!['id']]);
      await sweepAll(create(table), () => count("expires_at < UTC_TIMESTAMP() AND lock_key <> '1'"));
    } finally {
      await other.end();
    }
    expect(await count('expires_at > UTC_TIMESTAMP() + INTERVAL 1 HOUR')).toBe(1_550);
  },
);

it('a sweep keeps the live tickets', async () => {
  const table = 'queue';
  const count = async (condition: string) => (await rowsOf(`SELECT 1 FROM ${table}_waiter WHERE ${condition}`)).length;
  await admin.query(mysqlSchema({ table }).join(';'));
  await fill(`${table}_waiter`, `id, ${ID}, id, 1, IF(id % 2 = 0, ${LIVE}, ${EXPIRED})`, 10);
  await sweepAll(locks(mysqlStore({ ...options, table })), () => count('expires_at < UTC_TIMESTAMP()'));
  expect(await count('TRUE')).toBe(5);
});

it('records refuse a read-only server at start-up, even for a privileged user', async () => {
  const store = mysqlRecords(options);
  await admin.query('SET GLOBAL read_only = ON');
  try {
    await expect(store.open()).rejects.toThrow(/read-only/);
  } finally {
    await admin.query('SET GLOBAL read_only = OFF');
    await store.close();
  }
});
