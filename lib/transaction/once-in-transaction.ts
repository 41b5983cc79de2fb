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
 * The options of `onceInTransaction()`. `wait` is how long a call waits for another transaction with the same key, and
 * on SQLite the connection's busy timeout replaces it. `commandTimeout` covers only taking the lock.
 */
export interface OnceOptions<T = unknown>
  extends ResultCodec<T>, Pick<TransactionLockOptions, 'schema' | 'wait' | 'commandTimeout'> {
  /** How long the record is valid, at most 365 days. After that, the callback runs again. @default '30d' */
  readonly retain?: Duration;
  /**
   * Plain data, such as `{ amount }`, that a repeat must equal. Otherwise it fails with `IdempotencyMismatchError`. A
   * record without a fingerprint is replayed to any call.
   */
  readonly fingerprint?: unknown;
  /** The largest result that is stored, in bytes. The repeats of a larger one fail with 410. @default 1_000_000 */
  readonly maxSize?: number;
  /** The record table, which the migration for the feature `'once'` creates. @default 'distributed_lock_once' */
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
 * Whether this call ran the callback, and what the callback returned. A repeat receives `undefined` in place of a
 * result that is not plain data. TypeScript cannot distinguish an interface from a class, so the type includes
 * `undefined` for both.
 */
export type OnceResult<T, Replayed = T extends PlainData ? T : T | undefined> =
  { readonly first: true; readonly result: T } | { readonly first: false; readonly result: Replayed };

/**
 * The last unfinished call, by transaction and enclosing calls. The server identifies the transaction, because after a
 * rollback during a call, the connection serves another one.
 */
const lastCalls = new Map<string, Promise<unknown>>();
/** The number of unfinished calls, by connection. */
const unfinished = new WeakMap<object, { count: number }>();
const enclosingCalls = new AsyncContext<
  readonly { readonly transaction: string; readonly row: string; running: boolean }[]
>();

/**
 * Runs `body` once per key, within the caller's open transaction, so that its writes and its record commit together. A
 * repeat waits for that commit and receives the result, or `undefined` if that is neither plain data nor converted by
 * `serialize`.
 *
 * Await it before the transaction reads the data that `body` depends on. Roll back after any error, even contention for
 * a lock inside `body`, unless it is contention for `key` itself.
 *
 * @param tx as for `lockInTransaction()`, or a transaction of SQLite
 * @throws LockContendedError if the first transaction outlasts `wait`
 * @throws LockTransactionError after a deadlock or a serialization failure; retry the transaction
 * @throws IdempotencyMismatchError if the key was used with another `fingerprint`
 * @throws IdempotencyNotReplayableError if the earlier result could not be stored or read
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
