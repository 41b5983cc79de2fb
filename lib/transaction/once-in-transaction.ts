import { detailOf, isLockError, LockUnavailableError } from '../core/errors/index.js';
import { checkKey } from '../core/keys/index.js';
import {
  optionError,
  parseDuration,
  refuseUnknown,
  requireOptions,
  show,
  type Duration,
} from '../core/options/index.js';
import { checkCodec, type ResultCodec } from '../core/options/plain-data.js';
import { transactionOf, type SqlClient } from '../sql/executor.js';
import { keyHash, readableKey } from '../sql/key-hash.js';
import { readText } from '../sql/read-value.js';
import { DEFAULT_TABLES, lockTables } from '../sql/table-names.js';
import type { Row } from '../sql/tables/declaration.js';
import { mysqlDdl } from '../sql/tables/mysql-ddl.js';
import { postgresDdl } from '../sql/tables/postgres-ddl.js';
import { lockInSession } from './lock-in-transaction.js';
import { sqliteRecord } from './once-in-sqlite.js';
import { PLACE, runOnce, type OnceRecord, type OnceResult } from './once-record.js';
import { explainTableError } from './table-check.js';
import { LockTransactionError, serverError } from './transaction-errors.js';
import { firstRow, TransactionLock } from './transaction-lock.js';
import { readTransactionOptions, type TransactionLockOptions } from './transaction-options.js';

/** The options of `onceInTransaction()`. */
export interface OnceOptions<T = unknown>
  extends ResultCodec<T>, Pick<TransactionLockOptions, 'schema' | 'wait' | 'commandTimeout'> {
  /** How long the record is valid. After that, the callback runs again for the same key. @default '30d' */
  readonly retain?: Duration;
  /**
   * The record table, which must exist: see the feature `'once'` of `postgresSchema()`, `mysqlSchema()` and
   * `sqliteSchema()`.
   *
   * @default 'distributed_lock_once'
   */
  readonly table?: string;
}

const EXAMPLE = "{ retain: '90d' }";
const OPTION_NAMES: readonly string[] = [
  'retain',
  'table',
  'schema',
  'wait',
  'commandTimeout',
  'serialize',
  'deserialize',
];
const SERIALIZATION_FAILURE = '40001';

/**
 * Runs the callback `body` once per key, within the caller's open transaction. Its writes and the record of the call
 * commit or roll back together, so effects in that database happen exactly once, even after a crash. A concurrent call
 * with the same key waits for the first transaction, and receives its result if it commits.
 *
 * Call it before the transaction reads the data that the callback depends on. It covers only effects in the database: a
 * rollback cannot undo a charge made through another service.
 *
 * @param tx the same as for `lockInTransaction()`, or a transaction of SQLite
 * @param body its result is stored for repeated calls if it is plain data, or if `serialize` and `deserialize` are set. For any other
 *   result, such as an entity or TypeORM's `UpdateResult`, they receive `undefined`
 * @throws LockOptionsError when a table is missing or unusable, or `serialize` does not return plain data; roll back
 * @throws LockContendedError when the first transaction did not end within `wait`; the transaction remains usable
 * @throws LockTransactionError when another transaction has committed the same key meanwhile (`REPEATABLE READ`,
 *   `SERIALIZABLE`); retry the transaction
 * @throws any error of the callback; roll back, and a later call runs it again
 */
export function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  body: () => T | Promise<T>,
  options: OnceOptions<T> & Required<ResultCodec<T>>,
): Promise<OnceResult<T, T>>;
export function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  body: () => T | Promise<T>,
  options?: OnceOptions<T>,
): Promise<OnceResult<T>>;
export async function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  body: () => T | Promise<T>,
  options: OnceOptions<T> = {},
): Promise<OnceResult<T, unknown>> {
  checkKey(key, PLACE);
  if (typeof body !== 'function') throw optionError(PLACE, `the body is ${show(body)}, but must be a function`);
  refuseUnknown(requireOptions(options, PLACE, EXAMPLE), { place: PLACE, example: EXAMPLE }, OPTION_NAMES);
  const { retain = '30d', table = DEFAULT_TABLES.once, serialize, deserialize, ...lock } = options;
  const codec = { serialize, deserialize };
  checkCodec(codec, PLACE);
  const lifetime = Math.ceil(parseDuration(retain, { min: 1 }, 'retain', PLACE));
  const session = transactionOf(tx, PLACE);
  const { dialect } = session;
  const lockSettings = readTransactionOptions(lock, session, PLACE);
  const tables = lockTables(table, 'table', PLACE);
  const settings = { ...lockSettings, set: { ...lockSettings.set, feature: 'once', tables } } as const;
  // SQLite quotes names as PostgreSQL does.
  const name = (dialect === 'mysql' ? mysqlDdl : postgresDdl).quote(settings, tables.lock);
  const run = (record: OnceRecord) => {
    const read = () =>
      record.read().catch((error: unknown) => {
        throw isLockError(error) ? error : (explainTableError(error, settings) ?? error);
      });
    return runOnce({ ...record, read }, key, body, codec);
  };
  if (dialect === 'sqlite') return run(sqliteRecord(tx, { key, table: name, lifetime }));
  const takeLock = () => lockInSession(session, `once:${key}`, settings);
  const sql = dialect === 'postgres' ? POSTGRES : MYSQL;
  const id = keyHash(key).toString('hex');
  const statements = new TransactionLock(session, key, settings);
  const identity = await statements.one(sql.identify).catch(async (error: unknown) => {
    // Taking the lock explains what is wrong with a transaction, and a driver's error does not.
    if (!isLockError(error)) await takeLock();
    throw error;
  });
  return run({
    transaction: `${dialect}:${readColumn(identity, 'id', key)}`,
    table: name,
    async read() {
      await takeLock();
      await reserve(() => session.execute(sql.reserve(name, id, hex(readableKey(key)))), key);
      const row = firstRow(await session.query(sql.read(name, id)), PLACE);
      return row && readColumn(row, 'result', key);
    },
    write: (stored) => session.execute(sql.write(name, id, stored, lifetime)),
  });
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
function readColumn(row: Row, column: string, key: string): string {
  try {
    return readText(row[column], column);
  } catch (cause) {
    throw new LockUnavailableError(`The record of "${key}" could not be read: ${detailOf(cause)}`, { key, cause });
  }
}

const hex = (text: string): string => Buffer.from(text, 'utf8').toString('hex');

/**
 * The statements of a record table. A row with an empty result belongs to an unfinished call, and counts as missing.
 */
interface RecordStatements {
  /** Identifies the transaction on the server, because several adapter objects can wrap the same one. */
  readonly identify: string;
  reserve(table: string, id: string, key: string): string;
  read(table: string, id: string): string;
  write(table: string, id: string, result: string, ms: number): string;
}

// All values are hexadecimal or base64, so they cannot inject SQL. The no-op update still locks the row, so that it
// cannot be deleted as expired before the result is written.
const POSTGRES: RecordStatements = {
  identify: `SELECT concat_ws(':', pg_backend_pid(), txid_current(), extract(epoch FROM now())) AS id`,
  reserve: (table, id, key) =>
    `INSERT INTO ${table} (id, key, result, expires_at)
     VALUES (decode('${id}', 'hex'), convert_from(decode('${key}', 'hex'), 'UTF8'), '', clock_timestamp())
     ON CONFLICT (id) DO UPDATE SET id = excluded.id WHERE false`,
  read: (table, id) =>
    `SELECT result FROM ${table} WHERE id = decode('${id}', 'hex') AND result <> '' AND expires_at > clock_timestamp()`,
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = clock_timestamp() + ${ms} * interval '1 millisecond'
     WHERE id = decode('${id}', 'hex')`,
};
const MYSQL: RecordStatements = {
  identify: `SELECT CONCAT_WS(':', HEX(@@hostname), @@port, CONNECTION_ID()) AS id`,
  reserve: (table, id, key) =>
    `INSERT INTO ${table} (id, record_key, result, expires_at)
     VALUES (X'${id}', CONVERT(X'${key}' USING utf8mb4), '', UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE record_key = record_key`,
  // A locking read sees what was committed since the transaction's snapshot. The row exists: no gap is locked.
  read: (table, id) =>
    `SELECT result FROM ${table} WHERE id = X'${id}' AND result <> '' AND expires_at > UTC_TIMESTAMP(6) FOR UPDATE`,
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = UTC_TIMESTAMP(6) + INTERVAL ${ms} * 1000 MICROSECOND WHERE id = X'${id}'`,
};
