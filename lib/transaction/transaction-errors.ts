import { detailOf, LockUnavailableError, type LockOptionsError } from '../core/errors/index.js';
import { escapingLogger } from '../core/escaping-logger.js';
import { optionError } from '../core/options/index.js';
import type { SqlDialect } from '../sql-access/libraries/common/client.js';
import { ONE_LOCK_ADVICE } from '../sql-access/libraries/sqlite.js';
import { serverError, sqliteSays } from '../sql-access/library-errors.js';
import { mysqlDdl } from '../sql-access/tables/mysql-ddl.js';
import { postgresDdl } from '../sql-access/tables/postgres-ddl.js';
import { sqliteFault } from '../sql-access/tables/sqlite-ddl.js';
import { tableError, type TableUser } from '../sql-access/tables/table-errors.js';
import { throttledLog } from '../utils/throttled-log.js';

/**
 * The reason why the lock was not acquired.
 *
 * - `deadlock`: the server chose this transaction as a deadlock victim (40P01, 1213).
 * - `conflict`: the key has had another holder since this transaction's snapshot (also 40001, 1020).
 * - `timeout`: the wait expired, and the whole transaction has been rolled back: by the server
 *   (`innodb_rollback_on_timeout`), or by the application during the wait, as at Prisma's timeout.
 * - `aborted`: an earlier statement of the transaction had already failed (25P02).
 */
export type TransactionFailure = 'deadlock' | 'conflict' | 'timeout' | 'aborted';

/**
 * The state of the caller's transaction after the failure.
 *
 * - `usable`: unchanged by the call.
 * - `rolled-back`: the whole transaction has been rolled back. On MySQL, every further statement would be committed
 *   immediately.
 * - `aborted`: it accepts only a rollback.
 *
 * After a deadlock, the state is `usable` on PostgreSQL, and `rolled-back` on MySQL and MariaDB. After a conflict, it
 * is `usable`, except on MariaDB with `innodb_snapshot_isolation`.
 */
export type TransactionState = 'usable' | 'rolled-back' | 'aborted';

/**
 * Reports that the lock was not acquired because of the state of the transaction. Roll back and retry the whole
 * transaction: retrying only the call would fail again, or run outside a transaction.
 *
 * It has the `code` of {@link LockUnavailableError}, because the failure is transient.
 */
export class LockTransactionError extends LockUnavailableError {
  constructor(
    message: string,
    /** The reason why the lock was not acquired. */
    readonly reason: TransactionFailure,
    /** The state of the caller's transaction after the failure. */
    readonly transaction: TransactionState,
    options: { readonly key: string; readonly cause: unknown },
  ) {
    super(message, options);
  }
}

/** @param advice the state of the transaction and what to do next, for the message */
export function deadlock(key: string, state: TransactionState, advice: string, cause: unknown): LockTransactionError {
  return new LockTransactionError(
    `"${key}" was not locked: the server detected a deadlock and chose this transaction as the victim. ${advice}.`,
    'deadlock',
    state,
    { key, cause },
  );
}

const logOldSnapshot = throttledLog((line) => escapingLogger('lockInTransaction').warn(line));

/** Creates the error for a snapshot of MySQL that lacks a holder's commit. Logs it, because Nest logs no status 503. */
export function oldSnapshot(key: string): LockTransactionError {
  const detail =
    `"${key}" has had another holder since this transaction's first read or lock, and REPEATABLE READ hides that holder's ` +
    'commit. Roll back, and begin the transaction with READ COMMITTED. If it takes all of its locks before its first read, ' +
    'or reads only with FOR UPDATE, you can set ignoreSnapshot: true on each of them instead.';
  logOldSnapshot('old snapshot', () => detail);
  return new LockTransactionError(detail, 'conflict', 'usable', { key, cause: undefined });
}

/** Creates the error for a level with one snapshot on PostgreSQL, where the call itself takes it before it waits. */
export function snapshotLevel(callSite: string, level: string): LockOptionsError {
  return optionError(
    callSite,
    `tx has ${level}, so its snapshot is older than the lock, and hides the commit of the lock's previous holder. ` +
      'Begin the transaction with READ COMMITTED. If it also updates each row that it reads under the lock, or if all ' +
      'transactions that write this data are SERIALIZABLE, you can set ignoreSnapshot: true instead',
  );
}

const OWN_CONNECTION = 'on a connection that no other request uses';
const HOW_TO_BEGIN = {
  postgres: `BEGIN first, ${OWN_CONNECTION}`,
  mysql: `START TRANSACTION first, ${OWN_CONNECTION}`,
  sqlite: `BEGIN IMMEDIATE first, ${OWN_CONNECTION}. ${ONE_LOCK_ADVICE}`,
};

/** Creates the error for a connection without an open transaction. */
export function notInTransaction(callSite: string, key: string, dialect: SqlDialect, cause: unknown): LockOptionsError {
  return optionError(
    callSite,
    `tx is not in a transaction, so the lock on "${key}" would end at once. Pass the transaction that your library opened, ` +
      `or run ${HOW_TO_BEGIN[dialect]}`,
    cause,
  );
}

/** Creates the error for a transaction that has already ended. @param cause the library's error */
export function ended(callSite: string, cause: unknown): LockOptionsError {
  return optionError(
    callSite,
    'tx is a transaction that has ended already. Pass one that is open, and await the call within its callback',
    cause,
  );
}

/** The advice for a transaction that has ended while a call was waiting. */
export const SHORTEN_WAIT = "If it has a timeout, as with Prisma's $transaction(), keep wait shorter than that";

/** Creates the error for a transaction that has ended during a call. @param cause the library's error */
export function interrupted(key: string, cause: unknown): LockUnavailableError {
  return new LockUnavailableError(`"${key}" was not locked: the transaction ended during the call. ${SHORTEN_WAIT}.`, {
    key,
    cause,
  });
}

/**
 * Reports a failed statement as an outage.
 *
 * @param permanent the error codes for which a retry cannot help
 */
export function unavailable(cause: unknown, key: string, permanent: readonly unknown[]): LockUnavailableError {
  const { state, errno } = serverError(cause);
  const retryable = !permanent.includes(state) && !permanent.includes(errno);
  return new LockUnavailableError(`"${key}" could not be locked: ${detailOf(cause)}.`, {
    key,
    cause,
    retryable,
  });
}

/** PostgreSQL's SQLSTATE for a full lock table, and for any other lack of memory. */
const OUT_OF_MEMORY = '53200';

/**
 * Explains a full lock table of PostgreSQL. Returns `undefined` for any other error. The error is retryable, because
 * another transaction may have filled the table.
 */
export function explainFullLockTable(cause: unknown, key: string): LockUnavailableError | undefined {
  if (serverError(cause).state !== OUT_OF_MEMORY) return undefined;
  return new LockUnavailableError(
    `The call for "${key}" failed: ${detailOf(cause)}. PostgreSQL's lock table is probably full: it keeps each key until ` +
      'its transaction ends, and all sessions share room for about max_locks_per_transaction * max_connections keys. ' +
      'Roll back, and commit in batches, for example of 100 keys.',
    { key, cause },
  );
}

/** Explains an error that is due to a missing table, privilege or column. Returns `undefined` for any other. */
export function explainTableError(error: unknown, user: TableUser): LockOptionsError | undefined {
  const { state, errno } = serverError(error);
  const fault =
    user.set.dialect === 'sqlite'
      ? sqliteFault((text) => sqliteSays(error, text))
      : (postgresDdl.faults[String(state)] ?? mysqlDdl.faults[String(errno)]);
  return fault && tableError(user, fault, `cannot use its tables: ${detailOf(error)}`, error);
}
