import { LockContendedError } from '../core/errors/index.js';
import { transactionOf, type Executor, type SqlClient } from '../sql/executor.js';
import { readText } from '../sql/read-value.js';
import { PLACE, type OnceRecord } from './once-record.js';
import { ended, notInTransaction, saysTransactionEnded, sqliteSays } from './transaction-errors.js';
import { firstRow } from './transaction-lock.js';

const connectionIds = new WeakMap<object, number>();
let nextConnectionId = 0;

/** Returns the record of a key. Inserting its row locks the file until the transaction ends. */
export function sqliteRecord(
  tx: SqlClient,
  { key, table, lifetime }: { key: string; table: string; lifetime: number },
): OnceRecord {
  const session = transactionOf(tx, PLACE);
  const id = connectionIds.get(session.connection) ?? nextConnectionId++;
  connectionIds.set(session.connection, id);
  return {
    transaction: `sqlite:${id}`,
    table,
    async read() {
      // Checked again, because a synchronous transaction callback has committed by now.
      if (!transactionOf(tx, PLACE).isKnownOpen) await requireTransaction(session, key);
      const start = performance.now();
      try {
        await session.execute(
          `INSERT INTO ${table} (key, result, expires_at) VALUES (?, '', 0) ON CONFLICT DO NOTHING`,
          [key],
        );
      } catch (error) {
        if (saysTransactionEnded(error)) throw ended(PLACE, error);
        if (!sqliteSays(error, 'is locked')) throw error;
        throw new LockContendedError({ key, waited: performance.now() - start });
      }
      const sql = `SELECT result FROM ${table} WHERE key = ? AND result <> '' AND expires_at > ?`;
      const row = firstRow(await session.query(sql, [key, Date.now()]), PLACE);
      return row && readText(row['result'], 'result');
    },
    write: (stored) =>
      session.execute(`UPDATE ${table} SET result = ?, expires_at = ? WHERE key = ?`, [
        stored,
        Date.now() + lifetime,
        key,
      ]),
  };
}

/** SQLite has no query for the state of a connection, but refuses `BEGIN` within a transaction. */
async function requireTransaction(session: Executor, key: string): Promise<void> {
  try {
    await session.execute('BEGIN');
  } catch (error) {
    if (sqliteSays(error, 'within a transaction')) return;
    throw error;
  }
  await session.execute('COMMIT');
  throw notInTransaction(PLACE, key, 'BEGIN IMMEDIATE', undefined);
}
