import { Logger } from '@nestjs/common';
import {
  detailOf,
  IdempotencyNotReplayableError,
  isLockError,
  LockContendedError,
  LockErrorCode,
  LockUnavailableError,
} from '../core/errors/index.js';
import { checkKey } from '../core/keys/index.js';
import {
  optionError,
  optionsAndBody,
  parseDuration,
  refuseUnknown,
  requireOptions,
  type Duration,
} from '../core/options/index.js';
import { checkCodec, fromData, toData, type ResultCodec } from '../core/result-codec.js';
import { transactionOf, type Executor, type SqlClient, type TransactionExecutor } from '../sql/executor.js';
import { keyHash, readableKey } from '../sql/key-hash.js';
import { saysTransactionEnded, serverError, sqliteSays } from '../sql/library-errors.js';
import { displayText } from '../sql/postgres-fragments.js';
import { readText } from '../sql/results.js';
import { DEFAULT_TABLES, lockTables } from '../sql/table-names.js';
import type { Row } from '../sql/tables/declaration.js';
import { mysqlDdl } from '../sql/tables/mysql-ddl.js';
import { postgresDdl } from '../sql/tables/postgres-ddl.js';
import { AsyncContext } from '../utils/async-context.js';
import { deferErrors } from '../utils/deferred-errors.js';
import { findNonData } from '../utils/plain-data.js';
import { printable } from '../utils/printable.js';
import { deserialize } from '../utils/serialization/deserialize.js';
import { serialize } from '../utils/serialization/serialize.js';
import { identifyTransaction, lockInSession } from './lock-in-transaction.js';
import {
  ended,
  explainFullLockTable,
  explainTableError,
  LockTransactionError,
  notInTransaction,
} from './transaction-errors.js';
import { rowsOf } from './transaction-lock.js';
import {
  readTransactionOptions,
  type TransactionLockOptions,
  type TransactionLockSettings,
} from './transaction-options.js';

const CALL_SITE = 'onceInTransaction()';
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

/** Stored instead of a result. It is not base64, so no result can equal it. */
const NOT_REPLAYABLE = '-';

/** The options of `onceInTransaction()`. */
export interface OnceOptions<T = unknown>
  extends ResultCodec<T>, Pick<TransactionLockOptions, 'schema' | 'wait' | 'commandTimeout'> {
  /**
   * How long the record is valid, at most 365 days. After that, the callback runs again for the same key. The default
   * is longer than that of `@Idempotent()`, whose records may take memory in Redis.
   * @default '30d'
   */
  readonly retain?: Duration;
  /**
   * The record table, which must exist: see the feature `'once'` of `postgresSchema()`, `mysqlSchema()` and
   * `sqliteSchema()`.
   *
   * @default 'distributed_lock_once'
   */
  readonly table?: string;
}

/** The values that are stored without `serialize`. */
export type PlainData =
  | string
  | number
  | bigint
  | boolean
  | null
  | undefined
  | Date
  | RegExp
  | ArrayBuffer
  | ArrayBufferView
  | readonly PlainData[]
  | ReadonlySet<PlainData>
  | ReadonlyMap<PlainData, PlainData>
  | { readonly [name: string]: PlainData };

/**
 * The result of `onceInTransaction()`: whether this call ran the callback, and what the callback returned. A repeated
 * call receives `undefined` in place of a result that is not plain data. TypeScript cannot distinguish an interface
 * from a class, so the type includes `undefined` for both.
 */
export type OnceResult<T, Replayed = T extends PlainData ? T : T | undefined> =
  { readonly first: true; readonly result: T } | { readonly first: false; readonly result: Replayed };

/** The row of one key, as one transaction sees it. */
interface OnceRecord {
  /** Identifies the transaction. */
  readonly transaction: string;
  readonly table: string;
  /** Whether `read()` takes long enough to notice a rollback that the caller is about to send. */
  readonly detectsRollback: boolean;
  /** Locks the row, and returns its stored result, if any. */
  read(): Promise<string | undefined>;
  write(stored: string): Promise<unknown>;
}

/** The row that a call needs. */
interface RecordRequest {
  readonly key: string;
  /** The quoted name. */
  readonly table: string;
  /** In ms. */
  readonly retain: number;
}

/** The last unfinished call, by transaction and enclosing calls. */
const lastCalls = new Map<string, Promise<unknown>>();
const enclosingCalls = new AsyncContext<
  readonly { readonly transaction: string; readonly row: string; running: boolean }[]
>();

/**
 * Runs the callback `body` once per key, within the caller's open transaction. Its writes and the record of the call
 * commit or roll back together, so effects in that database happen exactly once, even after a crash. A concurrent call
 * with the same key waits for the first transaction, and receives its result if it commits.
 *
 * Call it before the transaction reads the data that the callback depends on. It covers only effects in the database: a
 * rollback cannot undo a charge made through another service.
 *
 * @param tx the same as for `lockInTransaction()`, or a transaction of SQLite
 * @param body its result is stored for repeated calls if it is plain data, or if `serialize` and `deserialize` are set.
 *   For any other result, such as an entity or TypeORM's `UpdateResult`, they receive `undefined`, and a warning is
 *   logged once for each class
 * @throws LockOptionsError when a table is missing or unusable, or `serialize` does not return plain data; roll back
 * @throws LockContendedError when the first transaction did not end within `wait`; the transaction remains usable
 * @throws LockTransactionError when another transaction has committed the same key meanwhile (`REPEATABLE READ`,
 *   `SERIALIZABLE`); retry the transaction
 * @throws LockUnavailableError when PostgreSQL's lock table, which holds the keys of all open transactions, is full;
 *   roll back, and commit in batches
 * @throws IdempotencyNotReplayableError when the callback has run, but its record cannot be read
 * @throws any error of the callback; roll back, and a later call runs it again
 */
export function onceInTransaction<T>(tx: SqlClient, key: string, body: () => T | Promise<T>): Promise<OnceResult<T>>;
export function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  options: OnceOptions<T> & Required<ResultCodec<T>>,
  body: () => T | Promise<T>,
): Promise<OnceResult<T, T>>;
export function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  options: OnceOptions<T> | undefined,
  body: () => T | Promise<T>,
): Promise<OnceResult<T>>;
export async function onceInTransaction<T>(
  tx: SqlClient,
  key: string,
  optionsOrBody: OnceOptions<T> | (() => T | Promise<T>) | undefined,
  body?: () => T | Promise<T>,
): Promise<OnceResult<T, unknown>> {
  checkKey(key, CALL_SITE);
  const { given: options = {}, run } = optionsAndBody<OnceOptions<T>, () => T | Promise<T>>(
    optionsOrBody,
    body,
    'onceInTransaction',
    'tx, key',
  );
  refuseUnknown(requireOptions(options, CALL_SITE, EXAMPLE), { callSite: CALL_SITE, example: EXAMPLE }, OPTION_NAMES);
  const { retain = '30d', table = DEFAULT_TABLES.once, serialize, deserialize, ...lock } = options;
  const codec = { serialize, deserialize };
  checkCodec(codec, CALL_SITE);
  const retainMs = Math.ceil(parseDuration(retain, { min: 1 }, 'retain', CALL_SITE));
  const session = transactionOf(tx, CALL_SITE);
  const { dialect } = session;
  // The record is read with a lock, which sees past any snapshot.
  const lockSettings = readTransactionOptions({ ...lock, ignoreSnapshot: true }, session, CALL_SITE);
  const tables = lockTables(table, 'table', CALL_SITE);
  const settings = { ...lockSettings, set: { ...lockSettings.set, feature: 'once', tables } } as const;
  // SQLite quotes names as PostgreSQL does.
  const request = {
    key,
    table: (dialect === 'mysql' ? mysqlDdl : postgresDdl).quote(settings, tables.lock),
    retain: retainMs,
  };
  const record = dialect === 'sqlite' ? sqliteRecord(tx, request) : await serverRecord(session, settings, request);
  const explain = (error: unknown): never => {
    if (isLockError(error)) throw error;
    throw explainTableError(error, settings) ?? explainFullLockTable(error, key) ?? error;
  };
  const read = () => record.read().catch(explain);
  const write = (stored: string) => record.write(stored).catch(explain);
  return runOnce({ ...record, read, write }, key, run, codec);
}

/**
 * Runs the callback or replays its record. Calls in one transaction are serialized: database locks do not separate
 * them. A failure also rejects the queued calls, which would run after the rollback. Contention does not, because the
 * caller may catch it and commit.
 */
async function runOnce<T>(
  record: OnceRecord,
  key: string,
  body: () => T | Promise<T>,
  codec: ResultCodec<T>,
): Promise<OnceResult<T, unknown>> {
  const self = { transaction: record.transaction, row: `${record.table}:${key}`, running: true };
  const enclosing = (enclosingCalls.get() ?? []).filter(({ running }) => running);
  const rows = enclosing.filter(({ transaction }) => transaction === self.transaction).map(({ row }) => row);
  if (rows.includes(self.row)) {
    throw optionError(CALL_SITE, `the body for "${key}" uses the same key again. Give the inner call its own key`);
  }
  const queue = JSON.stringify([self.transaction, rows]);
  const call = Promise.resolve(lastCalls.get(queue))
    .catch((error: unknown) => {
      if (!record.detectsRollback || !isLockError(error, LockErrorCode.Contended)) throw error;
    })
    .then(() => enclosingCalls.run([...enclosing, self], () => replayOrRun(record, key, body, codec)));
  lastCalls.set(queue, call);
  try {
    return await call;
  } finally {
    self.running = false;
    if (lastCalls.get(queue) === call) lastCalls.delete(queue);
  }
}

async function replayOrRun<T>(
  record: OnceRecord,
  key: string,
  body: () => T | Promise<T>,
  codec: ResultCodec<T>,
): Promise<OnceResult<T, unknown>> {
  const found = await record.read();
  if (found !== undefined) return replay(found, key, codec);
  const result = await body();
  await deferErrors(result, writeResult(record, key, result, codec));
  return { first: true, result };
}

async function writeResult<T>(record: OnceRecord, key: string, result: T, codec: ResultCodec<T>): Promise<void> {
  let stored = NOT_REPLAYABLE;
  try {
    const data = codec.serialize ? await toData(result, codec, CALL_SITE) : plainOrUndefined(result, key);
    stored = serialize(data).toString('base64');
  } finally {
    // Also after an error, because the caller may catch it and commit the effect.
    await record.write(stored);
  }
}

/** The kinds of result that a warning has named, such as `an instance of Order`. */
const reportedKinds = new Set<string>();

/** Does not fail the transaction, because drivers and ORMs return class instances, which many callers ignore. */
function plainOrUndefined(result: unknown, key: string): unknown {
  const problem = findNonData(result, 'result');
  if (problem === undefined) return result;
  if (!reportedKinds.has(problem.kind)) {
    reportedKinds.add(problem.kind);
    new Logger('onceInTransaction').warn(
      printable(
        `Repeated calls for "${key}" will receive undefined, because ${problem.path} is ${problem.kind}, which cannot be stored. ` +
          'Return plain data or nothing from the callback, or set serialize and deserialize. This is logged once for each class.',
      ),
    );
  }
  return undefined;
}

async function replay<T>(stored: string, key: string, codec: ResultCodec<T>): Promise<OnceResult<T, unknown>> {
  return { first: false, result: await fromData(decode(stored, key), codec) };
}

/** An unreadable record still shows that the callback has run. */
function decode(stored: string, key: string): unknown {
  if (stored === NOT_REPLAYABLE) throw new IdempotencyNotReplayableError(key, 'its result could not be serialized');
  try {
    return deserialize(Buffer.from(stored, 'base64'));
  } catch (error) {
    throw new IdempotencyNotReplayableError(key, `its record cannot be read: ${(error as Error).message}`);
  }
}

// PostgreSQL and MySQL

/**
 * The statements of a record table. A row with an empty result belongs to an unfinished call, and counts as missing.
 */
interface RecordStatements {
  reserve(table: string, id: string, key: string, ms: number): string;
  read(table: string, id: string): string;
  write(table: string, id: string, result: string, ms: number): string;
}

// All values are hexadecimal or base64, so they cannot inject SQL. The no-op update still locks the row, so that it
// cannot be deleted as expired before the result is written.
const POSTGRES: RecordStatements = {
  reserve: (table, id, key) =>
    `INSERT INTO ${table} (id, key, result, expires_at)
     VALUES (decode('${id}', 'hex'), ${displayText(`'${key}'`)}, '', clock_timestamp())
     ON CONFLICT (id) DO UPDATE SET id = excluded.id WHERE false`,
  read: (table, id) =>
    `SELECT result FROM ${table} WHERE id = decode('${id}', 'hex') AND result <> '' AND expires_at > clock_timestamp()`,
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

/** Returns the record of a key. Reading it takes a transaction lock. */
async function serverRecord(
  session: TransactionExecutor,
  settings: TransactionLockSettings,
  { key, table, retain }: RecordRequest,
): Promise<OnceRecord> {
  const sql = session.dialect === 'postgres' ? POSTGRES : MYSQL;
  const id = keyHash(key).toString('hex');
  return {
    transaction: await identifyTransaction(session, key, settings),
    table,
    detectsRollback: true,
    async read() {
      await lockInSession(session, `once:${key}`, settings);
      // Not through afterOthers(): behind a lock that fails, the call would continue after the caller's rollback.
      const insert = sql.reserve(table, id, Buffer.from(readableKey(key)).toString('hex'), retain);
      await reserve(() => session.execute(insert), key);
      const [row] = rowsOf(await session.query(sql.read(table, id)), CALL_SITE);
      return row && readResult(row, key);
    },
    write: (stored) => session.execute(sql.write(table, id, stored, retain)),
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

/** Returns the record of a key. Inserting its row locks the file until the transaction ends. */
function sqliteRecord(tx: SqlClient, { key, table, retain }: RecordRequest): OnceRecord {
  const session = transactionOf(tx, CALL_SITE);
  const id = connectionIds.get(session.connection) ?? nextConnectionId++;
  connectionIds.set(session.connection, id);
  return {
    transaction: `sqlite:${id}`,
    table,
    detectsRollback: false,
    async read() {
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
      const sql = `SELECT result FROM ${table} WHERE key = ? AND result <> '' AND expires_at > ?`;
      const [row] = rowsOf(await session.query(sql, [key, Date.now()]), CALL_SITE);
      return row && readText(row['result'], 'result');
    },
    write: (stored) =>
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
