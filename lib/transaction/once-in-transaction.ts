import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { checkFingerprint, fingerprintOf } from '../core/fingerprint.js';
import { canonicalKey, checkKey } from '../core/keys/index.js';
import {
  optionError,
  optionsAndBody,
  parseRetain,
  refuseUnknown,
  requireOptions,
  rules,
  type Duration,
} from '../core/options/index.js';
import { checkCodec, DEFAULT_MAX_SIZE, type ResultCodec } from '../core/result-codec.js';
import { transactionOf, type SqlClient } from '../sql-access/executor.js';
import { DEFAULT_TABLES, lockTables } from '../sql-access/table-names.js';
import { mysqlDdl } from '../sql-access/tables/mysql-ddl.js';
import { postgresDdl } from '../sql-access/tables/postgres-ddl.js';
import { AsyncContext } from '../utils/async-context.js';
import { deferErrors } from '../utils/deferred-errors.js';
import { replay, writeResult } from './once-result.js';
import { CALL_SITE, serverTable, sqliteTable, type OnceTable } from './once-table.js';
import { explainFullLockTable, explainTableError } from './transaction-errors.js';
import { readTransactionOptions, type TransactionLockOptions } from './transaction-options.js';

const EXAMPLE = "{ retain: '90d' }";
const OPTION_NAMES: readonly string[] = [
  'retain',
  'fingerprint',
  'maxSize',
  'table',
  'schema',
  'wait',
  'commandTimeout',
  'serialize',
  'deserialize',
];
const MAX_SIZE = rules.withDefault(DEFAULT_MAX_SIZE, rules.count(1));
const DEFAULT_RETAIN_MS = 30 * 24 * 3_600_000;

/**
 * The options of `onceInTransaction()`.
 *
 * `wait` is how long a call waits for another transaction with the same key. On SQLite, the connection's busy timeout
 * applies instead. `commandTimeout` covers only taking the lock.
 */
export interface OnceOptions<T = unknown>
  extends ResultCodec<T>, Pick<TransactionLockOptions, 'schema' | 'wait' | 'commandTimeout'> {
  /**
   * How long the record is valid, at most 365 days. After that, the callback runs again for the same key. The default
   * is longer than that of `@Idempotent()`, whose records may take memory in Redis.
   * @default '30d'
   */
  readonly retain?: Duration;
  /**
   * Plain data that identifies the content of the call, such as `{ amount }`. A repeated call with other data, or with
   * none, fails with `IdempotencyMismatchError`. A record without a fingerprint is replayed to any call.
   */
  readonly fingerprint?: unknown;
  /**
   * The largest result that is stored, in bytes of UTF-8. A larger one is returned, and repeated calls fail with
   * `IdempotencyNotReplayableError`.
   * @default 1_000_000
   */
  readonly maxSize?: number;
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
 *
 * For the `any` of a raw query, the compiler cannot warn you.
 */
export type OnceResult<T, Replayed = T extends PlainData ? T : T | undefined> =
  { readonly first: true; readonly result: T } | { readonly first: false; readonly result: Replayed };

/**
 * The last unfinished call, by transaction and enclosing calls. The server identifies the transaction, because the
 * application can roll back during a call, and the connection then serves another one.
 */
const lastCalls = new Map<string, Promise<unknown>>();
/** The number of unfinished calls, by connection. */
const unfinished = new WeakMap<object, { count: number }>();
const enclosingCalls = new AsyncContext<
  readonly { readonly transaction: string; readonly row: string; running: boolean }[]
>();

/**
 * Runs the callback `body` once per key, within the caller's open transaction. Its writes and the record of the call
 * commit or roll back together, so effects in that database happen exactly once, even after a crash. A concurrent call
 * with the same key waits for the first transaction, and receives its result if it commits.
 *
 * Call it before the transaction reads the data that the callback depends on. It covers only effects in the database: a
 * rollback cannot undo a charge made through another service. Await it before the transaction ends, because a callback
 * that outlasts a rollback writes outside the transaction.
 *
 * The calls in one transaction run one after the other, even in a `Promise.all()`. If one fails, those behind it fail
 * with the same error. Except on SQLite, contention for the key fails only its own call, so you can catch that error
 * and commit the others. A `LockContendedError` from a lock inside the callback needs a rollback, because the callback
 * may have written. Acquire such locks before the first write.
 *
 * Each key holds a database lock until the transaction ends. On PostgreSQL, that is an advisory lock. The server has
 * room for a few thousand, so commit many keys in batches, such as of 100. All schemas share these locks, so put the
 * tenant into the key even if it has its own schema.
 *
 * On MySQL and MariaDB, a waiting call can fail with `LockTransactionError` when the preceding transaction rolls back;
 * retry, as after any deadlock. Unless `LockModule` watches mysql2, a call runs `SHOW SESSION STATUS`, and assigns the
 * variable `@nestjs_distributed_lock_session`, to tell one transaction from the next. A proxy such as ProxySQL or RDS
 * Proxy then stops sharing that server connection, until it is closed or reset.
 *
 * @param tx the same as for `lockInTransaction()`, or a transaction of SQLite
 * @param key identifies the call. A UUID or an ObjectId in it means the same in upper and in lower case
 * @param body its result is stored for repeated calls if it is plain data, or if `serialize` and `deserialize` are set.
 *   For any other result, such as an entity or TypeORM's `UpdateResult`, they receive `undefined`, and a warning is
 *   logged once for each class
 * @throws LockOptionsError when a table is missing or unusable, `serialize` does not return plain data, or
 *   `deserialize` returns nothing; roll back
 * @throws LockContendedError when the first transaction did not end within `wait`; the transaction remains usable
 * @throws LockTransactionError when another transaction has committed the same key meanwhile (`REPEATABLE READ`,
 *   `SERIALIZABLE`); retry the transaction
 * @throws LockUnavailableError when PostgreSQL's lock table, which holds the keys of all open transactions, is full;
 *   roll back, and commit in batches
 * @throws IdempotencyMismatchError when the key was used with another `fingerprint`; the callback does not run
 * @throws IdempotencyNotReplayableError when the callback has run, but its result was not stored or cannot be read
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
  const { retain, table = DEFAULT_TABLES.once, fingerprint, maxSize, serialize, deserialize, ...lock } = options;
  checkCodec(options, CALL_SITE);
  const call = {
    key,
    serialize,
    deserialize,
    fingerprint: fingerprintOf(checkFingerprint(fingerprint, CALL_SITE), CALL_SITE),
    maxSize: MAX_SIZE(maxSize, 'maxSize', CALL_SITE),
  };
  const retainMs = parseRetain(retain, DEFAULT_RETAIN_MS, CALL_SITE);
  const session = transactionOf(tx, CALL_SITE);
  const { dialect } = session;
  // The record is read with a lock, which sees past any snapshot.
  const lockSettings = readTransactionOptions({ ...lock, ignoreSnapshot: true }, session, CALL_SITE);
  const tables = lockTables(table, 'table', CALL_SITE);
  const settings = { ...lockSettings, set: { ...lockSettings.set, feature: 'once', tables } } as const;
  // SQLite quotes names as PostgreSQL does.
  const request = {
    table: (dialect === 'mysql' ? mysqlDdl : postgresDdl).quote(settings, tables.lock),
    retain: retainMs,
    key,
  };
  const explain = (error: unknown): never => {
    if (isLockError(error)) throw error;
    throw explainTableError(error, settings) ?? explainFullLockTable(error, key) ?? error;
  };
  const calls = unfinished.getOrInsert(session.connection, { count: 0 });
  const isAlone = (calls.count += 1) === 1;
  try {
    const rows =
      dialect === 'sqlite' ? sqliteTable(tx, request) : await serverTable(session, settings, request, isAlone);
    return await inTurn(rows, key, async (): Promise<OnceResult<T, unknown>> => {
      const found = await rows.read().catch(explain);
      if (found !== undefined) return { first: false, result: await replay(found, call) };
      const result = await run();
      await deferErrors(
        result,
        writeResult((stored) => rows.write(stored).catch(explain), result, call),
      );
      return { first: true, result };
    });
  } finally {
    calls.count -= 1;
  }
}

/**
 * Serializes the calls in one transaction, because database locks do not separate them. A failure also rejects the
 * queued calls, which would run after the rollback. Contention does not, because the caller may catch it and commit.
 */
async function inTurn<T>(table: OnceTable, key: string, work: () => Promise<T>): Promise<T> {
  const self = { transaction: table.transaction, row: `${table.name}:${canonicalKey(key)}`, running: true };
  const enclosing = (enclosingCalls.get() ?? []).filter(({ running }) => running);
  const rows = enclosing.filter(({ transaction }) => transaction === self.transaction).map(({ row }) => row);
  const queue = JSON.stringify([self.transaction, rows]);
  table.onQueued?.(!lastCalls.has(queue) && !rows.includes(self.row));
  if (rows.includes(self.row)) {
    throw optionError(CALL_SITE, `the body for "${key}" uses the same key again. Give the inner call its own key`);
  }
  const call = Promise.resolve(lastCalls.get(queue))
    .catch((error: unknown) => {
      if (!table.detectsRollback || !isLockError(error, LockErrorCode.Contended)) throw error;
    })
    .then(() => enclosingCalls.run([...enclosing, self], work));
  lastCalls.set(queue, call);
  try {
    return await call;
  } finally {
    self.running = false;
    if (lastCalls.get(queue) === call) lastCalls.delete(queue);
  }
}
