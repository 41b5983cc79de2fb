// Locks, reads and writes the rows of onceInTransaction() on each database.
import { detailOf, LockContendedError, LockUnavailableError } from '../core/errors/index.js';
import { canonicalKey } from '../core/keys/index.js';
import { transactionOf, type Executor, type SqlClient, type TransactionExecutor } from '../sql-access/executor.js';
import { keyHash, readableKey } from '../sql-access/key-hash.js';
import { saysTransactionEnded, serverError, sqliteSays } from '../sql-access/library-errors.js';
import { displayText } from '../sql-access/postgres-fragments.js';
import { readText } from '../sql-access/results.js';
import type { Row } from '../sql-access/tables/declaration.js';
import { identifyTransaction, lockInSession } from './lock-in-transaction.js';
import { ended, LockTransactionError, notInTransaction } from './transaction-errors.js';
import { rowsOf } from './transaction-lock.js';
import type { TransactionLockSettings } from './transaction-options.js';

export const CALL_SITE = 'onceInTransaction()';
const SERIALIZATION_FAILURE = '40001';

/** The record table, as one transaction sees it. */
export interface OnceTable {
  /** Identifies the transaction. */
  readonly transaction: string;
  readonly name: string;
  /** Whether `read()` takes long enough to notice a rollback that the caller is about to send. */
  readonly detectsRollback: boolean;
  /**
   * Locks the row of a key's canonical form, and returns its stored result, if any. That of 0.1.0 is in the row of the
   * key as it is spelled.
   */
  read(key: string): Promise<string | undefined>;
  write(key: string, stored: string): Promise<unknown>;
}

interface TableSettings {
  /** The quoted name. */
  readonly table: string;
  /** In ms. */
  readonly retain: number;
}

// PostgreSQL and MySQL

/**
 * The statements of a record table. A row with an empty result belongs to an unfinished call, and counts as missing.
 */
interface RecordStatements {
  reserve(table: string, id: string, key: string, ms: number): string;
  /** @param formerId another row to read, which has not been reserved */
  read(table: string, id: string, formerId: string): string;
  write(table: string, id: string, result: string, ms: number): string;
}

// All values are hexadecimal or base64, apart from '-' and '.', so they cannot inject SQL. The no-op update still locks
// the row, so that it cannot be deleted as expired before the result is written.
const POSTGRES: RecordStatements = {
  reserve: (table, id, key) =>
    `INSERT INTO ${table} (id, key, result, expires_at)
     VALUES (decode('${id}', 'hex'), ${displayText(`'${key}'`)}, '', clock_timestamp())
     ON CONFLICT (id) DO UPDATE SET id = excluded.id WHERE false`,
  read: (table, id, formerId) =>
    `SELECT result FROM ${table} WHERE id IN (decode('${id}', 'hex'), decode('${formerId}', 'hex'))
     AND result <> '' AND expires_at > clock_timestamp()`,
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = clock_timestamp() + ${ms} * interval '1 millisecond'
     WHERE id = decode('${id}', 'hex')`,
};

const mysqlExpiry = (ms: number): string => `UTC_TIMESTAMP(6) + INTERVAL ${ms} * 1000 MICROSECOND`;
// MariaDB's mode EMPTY_STRING_IS_NULL turns an empty literal into NULL.
const MYSQL_EMPTY = 'SPACE(0)';
const MYSQL: RecordStatements = {
  // The row must not look expired while the callback runs: a clean-up would lock its index entry and wait for the row,
  // and so deadlock with the write.
  reserve: (table, id, key, ms) =>
    `INSERT INTO ${table} (id, record_key, result, expires_at)
     VALUES (X'${id}', CONVERT(X'${key}' USING utf8mb4), ${MYSQL_EMPTY}, ${mysqlExpiry(ms)})
     ON DUPLICATE KEY UPDATE result = IF(expires_at > UTC_TIMESTAMP(6), result, ${MYSQL_EMPTY}),
       expires_at = IF(expires_at > UTC_TIMESTAMP(6), expires_at, ${mysqlExpiry(ms)})`,
  // A locking read sees what was committed since the transaction's snapshot. The row exists: no gap is locked.
  read: (table, id) =>
    `SELECT result FROM ${table} WHERE id = X'${id}' AND result <> ${MYSQL_EMPTY} AND expires_at > UTC_TIMESTAMP(6) FOR UPDATE`,
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = ${mysqlExpiry(ms)} WHERE id = X'${id}'`,
};

/**
 * Returns the table on a server. Reading a row takes a transaction lock.
 *
 * @param subject the key that an error names if the transaction cannot be identified
 */
export async function serverTable(
  session: TransactionExecutor,
  settings: TransactionLockSettings,
  { table, retain }: TableSettings,
  subject: string,
): Promise<OnceTable> {
  const sql = session.dialect === 'postgres' ? POSTGRES : MYSQL;
  const idOf = (key: string): string => keyHash(key).toString('hex');
  const lockAndRead = async (key: string, spelled: string, wait: number): Promise<string | undefined> => {
    const id = idOf(key);
    await lockInSession(session, `once:${key}`, { ...settings, wait });
    // Not through afterOthers(): behind a lock that fails, the call would continue after the caller's rollback.
    const insert = sql.reserve(table, id, Buffer.from(readableKey(key)).toString('hex'), retain);
    await reserve(() => session.execute(insert), key);
    const [row] = rowsOf(await session.query(sql.read(table, id, idOf(spelled))), CALL_SITE);
    return row && readResult(row, key);
  };
  return {
    transaction: await identifyTransaction(session, subject, settings),
    name: table,
    detectsRollback: true,
    async read(spelled) {
      const key = canonicalKey(spelled);
      if (sql === POSTGRES || key === spelled) return lockAndRead(key, spelled, settings.wait);
      // MySQL cannot read a row that is not reserved: that would either lock a gap, or start the snapshot.
      const deadline = performance.now() + settings.wait;
      const former = await lockAndRead(spelled, spelled, settings.wait);
      return former ?? lockAndRead(key, key, Math.max(0, deadline - performance.now()));
    },
    write: (key, stored) => session.execute(sql.write(table, idOf(key), stored, retain)),
  };
}

/**
 * Inserts the row in order to lock it. A serialization failure means that another transaction committed the row after
 * this one's snapshot, so the callback has already run and must not run again.
 */
async function reserve(insert: () => Promise<unknown>, key: string): Promise<void> {
  try {
    await insert();
  } catch (error) {
    if (serverError(error).state !== SERIALIZATION_FAILURE) throw error;
    throw new LockTransactionError(
      `"${key}" was completed by another transaction after the snapshot of this one. Roll back, and run the transaction again.`,
      'conflict',
      'aborted',
      { key, cause: error },
    );
  }
}

/** @throws LockUnavailableError if the reply is not understood */
function readResult({ result }: Row, key: string): string {
  try {
    return readText(result, 'result');
  } catch (cause) {
    throw new LockUnavailableError(`The record of "${key}" could not be read: ${detailOf(cause)}`, { key, cause });
  }
}

// SQLite

const connectionIds = new WeakMap<object, number>();
let nextConnectionId = 0;

/** Returns the table of an SQLite file. Inserting a row locks the file until the transaction ends. */
export function sqliteTable(tx: SqlClient, { table, retain }: TableSettings): OnceTable {
  const session = transactionOf(tx, CALL_SITE);
  const id = connectionIds.getOrInsertComputed(session.connection, () => nextConnectionId++);
  return {
    transaction: `sqlite:${id}`,
    name: table,
    detectsRollback: false,
    async read(spelled) {
      const key = canonicalKey(spelled);
      // Checked again, because a synchronous transaction callback has committed by now.
      if (!transactionOf(tx, CALL_SITE).isKnownOpen) await requireTransaction(session, key);
      const start = performance.now();
      try {
        await session.execute(
          `INSERT INTO ${table} (key, result, expires_at) VALUES (?, '', 0) ON CONFLICT DO NOTHING`,
          [key],
        );
      } catch (error) {
        if (saysTransactionEnded(error)) throw ended(CALL_SITE, error);
        if (!sqliteSays(error, 'is locked')) throw error;
        throw new LockContendedError({ key, waited: performance.now() - start });
      }
      const sql = `SELECT result FROM ${table} WHERE key IN (?, ?) AND result <> '' AND expires_at > ?`;
      const [row] = rowsOf(await session.query(sql, [key, spelled, Date.now()]), CALL_SITE);
      return row && readText(row['result'], 'result');
    },
    write: (key, stored) =>
      session.execute(`UPDATE ${table} SET result = ?, expires_at = ? WHERE key = ?`, [
        stored,
        Date.now() + retain,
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
  throw notInTransaction(CALL_SITE, key, 'sqlite', undefined);
}
