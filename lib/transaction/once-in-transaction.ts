import { isLockError } from '../core/errors/index.js';
import { checkKey } from '../core/keys/index.js';
import {
  optionError,
  parseDuration,
  refuseUnknown,
  requireOptions,
  show,
  type Duration,
} from '../core/options/index.js';
import { checkCodec, type ResultCodec } from '../core/options/result-codec.js';
import { keyHash, readableKey } from '../stores/sql/key-hash.js';
import { readText } from '../stores/sql/read-value.js';
import { lockInTransaction } from './lock-in-transaction.js';
import { isSqlite, sqliteRecord, type SqliteTransaction } from './once-in-sqlite.js';
import { PLACE, runOnce, type OnceRecord, type OnceResult } from './once.record.js';
import { DEFAULT_ONCE_TABLE, onceTable } from './once.schema.js';
import { TransactionLock } from './transaction-lock.js';
import { openSession } from './transaction-session.js';
import type { TransactionSource } from './transaction-source.js';
import { LockTransactionError, serverError } from './transaction.errors.js';
import { readTransactionOptions, type TransactionLockOptions } from './transaction.options.js';

/** The options of `onceInTransaction()`. */
export interface OnceOptions<T = unknown>
  extends ResultCodec<T>, Pick<TransactionLockOptions, 'wait' | 'commandTimeout'> {
  /** How long the record counts. Later, the body runs again. @default '30d' */
  readonly retain?: Duration;
  /** The table of the records, which must exist: see `onceSchema()`. @default 'distributed_lock_once' */
  readonly table?: string;
}

const EXAMPLE = "{ retain: '90d' }";
const OPTION_NAMES: readonly string[] = ['retain', 'table', 'wait', 'commandTimeout', 'serialize', 'deserialize'];
const SERIALIZATION_FAILURE = '40001';
// Of PostgreSQL and of MySQL.
const MISSING_TABLE = ['42P01', 1146];

/**
 * Runs `body` once for each key, within the caller's open transaction: what the body writes and the record of it commit or roll back together. So
 * for effects in that database it is exactly once, whatever crashes. A call with the same key at the same time waits until the first one's
 * transaction has ended, and gets its result if that was a commit.
 *
 * Call it before the transaction reads what the body depends on. It is for effects in the database alone: a charge by another service may
 * happen, and the transaction be rolled back after it.
 *
 * @param tx as for `lockInTransaction()`, or a connection of better-sqlite3 or `node:sqlite` after its `BEGIN IMMEDIATE`
 * @param body returns plain data, unless `serialize` and `deserialize` are set
 * @throws LockOptionsError when the result is not plain data: roll back
 * @throws LockContendedError when the first transaction did not end within `wait`; the transaction goes on as if the call had not been made
 * @throws LockTransactionError when another transaction has committed the same key meanwhile (`REPEATABLE READ`, `SERIALIZABLE`): run it again
 * @throws what the body throws: roll back, and a later call runs it again
 */
export async function onceInTransaction<T>(
  tx: TransactionSource | SqliteTransaction,
  key: string,
  body: () => T | Promise<T>,
  options: OnceOptions<T> = {},
): Promise<OnceResult<T>> {
  checkKey(key, PLACE);
  if (typeof body !== 'function') throw optionError(PLACE, `the body is ${show(body)}, but must be a function`);
  refuseUnknown(requireOptions(options, PLACE, EXAMPLE), { place: PLACE, example: EXAMPLE }, OPTION_NAMES);
  const { retain = '30d', table = DEFAULT_ONCE_TABLE, serialize, deserialize, ...lock } = options;
  const codec = { serialize, deserialize };
  checkCodec(codec, PLACE);
  const lifetime = Math.ceil(parseDuration(retain, { min: 1 }, 'retain', PLACE));
  if (isSqlite(tx)) {
    return runOnce(sqliteRecord(tx, { key, table: onceTable('sqlite', table, PLACE), lifetime }), key, body, codec);
  }
  const session = openSession(tx);
  const { dialect } = session;
  const name = onceTable(dialect, table, PLACE);
  const takeLock = () => lockInTransaction(tx, `once:${key}`, lock);
  const texts = dialect === 'postgres' ? POSTGRES : MYSQL;
  const id = keyHash(key).toString('hex');
  const statements = new TransactionLock(session, key, readTransactionOptions(lock, dialect));
  const identity = await statements.one(texts.identify).catch(async (error: unknown) => {
    // lockInTransaction() explains what is wrong with a transaction, and a driver's error does not.
    if (!isLockError(error)) await takeLock();
    throw error;
  });
  const record: OnceRecord = {
    transaction: `${dialect}:${readText(identity['id'], 'id')}`,
    table: name,
    async read() {
      await takeLock();
      await reserve(() => session.query(texts.reserve(name, id, hex(readableKey(key)))), key);
      const [row] = await session.query(texts.read(name, id));
      return row && readText(row['result'], 'result');
    },
    write: (stored) => session.query(texts.write(name, id, stored, lifetime)),
  };
  return runOnce(record, key, body, codec);
}

/**
 * Creates the row, so that it is locked. A row that was committed after the snapshot of this transaction is invisible to it: the body has run
 * already and must not run again.
 */
async function reserve(insert: () => Promise<unknown>, key: string): Promise<void> {
  try {
    await insert();
  } catch (error) {
    const { state, errno } = serverError(error);
    if (MISSING_TABLE.some((code) => code === state || code === errno)) {
      throw optionError(
        PLACE,
        'the table of its records is missing. Create what onceSchema() gives, in a migration',
        error,
      );
    }
    if (state !== SERIALIZATION_FAILURE) throw error;
    throw new LockTransactionError(
      `"${key}" was done by another transaction that this one cannot see. Roll back, and run the transaction again.`,
      'conflict',
      'aborted',
      { key, cause: error },
    );
  }
}

const hex = (text: string): string => Buffer.from(text, 'utf8').toString('hex');

/** A row without a result is one of a body that did not end: it counts as missing. */
interface Texts {
  /** Identifies the transaction on the server, because several adapter objects can wrap the same one. */
  readonly identify: string;
  reserve(table: string, id: string, key: string): string;
  read(table: string, id: string): string;
  write(table: string, id: string, result: string, ms: number): string;
}

// All values are hexadecimal or base64: nothing in them can be taken for SQL.
// An update that changes nothing locks the row all the same: nobody can delete it, as one that has expired, before it is written.
const POSTGRES: Texts = {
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
const MYSQL: Texts = {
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
