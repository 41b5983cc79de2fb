// Fills the lock table, which all sessions share, and so needs a server of its own.
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { lockInTransaction, onceInTransaction } from '../../../lib/transaction/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';

const TOO_MANY = 5_000;

let server: PostgresServer;
let tx: pg.Client;

beforeAll(async () => {
  server = await PostgresServer.start({ max_connections: '10', max_locks_per_transaction: '10' });
  tx = new pg.Client(server.url);
  await tx.connect();
  for (const statement of postgresSchema({ feature: 'once' })) await tx.query(statement);
}, 60_000);
afterEach(() => tx.query('ROLLBACK'));
afterAll(async () => {
  await tx.end();
  await server.stop();
});

it.each([
  ['lockInTransaction()', (key: string) => lockInTransaction(tx, key)],
  ['onceInTransaction()', (key: string) => onceInTransaction(tx, key, () => undefined)],
])(
  '%s names the limit of the lock table, and stays within it if the import commits in batches',
  async (_, call) => {
    let rows = 0;
    const importRows = async (from: number, to: number) => {
      await tx.query('BEGIN');
      for (rows = from; rows < to; rows += 1) await call(`row:${rows}`);
      await tx.query('COMMIT');
    };
    await expect(importRows(0, TOO_MANY)).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: expect.stringMatching(/out of shared memory.*commit in batches, for example of 100 keys\.$/),
      cause: { code: '53200' },
    });
    await tx.query('ROLLBACK');

    const limit = rows;
    for (let from = 0; from <= limit; from += 100) await importRows(from, from + 100);
  },
  60_000,
);
