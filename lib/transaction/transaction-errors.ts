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
 * - `deadlock`: the server chose this transaction as a deadlock victim.
 * - `conflict`: the key has had another holder since this transaction's snapshot.
 * - `timeout`: the wait expired, and the server (`innodb_rollback_on_timeout`) or the application has rolled back.
 * - `aborted`: an earlier statement of the transaction had failed.
 */
export type TransactionFailure = 'deadlock' | 'conflict' | 'timeout' | 'aborted';

/**
 * The state of the caller's transaction after the failure.
 * - `usable`: unchanged by the call, as after a deadlock on PostgreSQL.
 * - `rolled-back`: as after a deadlock on MySQL, which would commit every further statement immediately.
 * - `aborted`: it accepts only a rollback.
 */
export type TransactionState = 'usable' | 'rolled-back' | 'aborted';

/**
 * Reports that the state of the transaction prevented the lock. Roll back and retry the whole transaction, not only the
 * call. It has the `code` of {@link LockUnavailableError}, because the failure is transient.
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

export function deadlock(key: string, state: TransactionState, advice: string, cause: unknown): LockTransactionError {
  return new LockTransactionError(
    `"${key}" was not locked: the server detected a deadlock and chose this transaction as the victim. ${advice}.`,
    'deadlock',
    state,
    { key, cause },
  );
}

const logOldSnapshot = throttledLog((line) => escapingLogger('lockInTransaction').warn(line));

/** Also logs the error, because Nest does not log a status 503. */
export function oldSnapshot(key: string): LockTransactionError {
  const detail =
    `"${key}" has had another holder since this transaction's first read or lock, and REPEATABLE READ hides that holder's ` +
    'commit. Roll back, and begin the transaction with READ COMMITTED. If it takes all of its locks before its first read, ' +
    'or reads only with FOR UPDATE, you can set ignoreSnapshot: true on each of them instead.';
  logOldSnapshot('old snapshot', () => detail);
  return new LockTransactionError(detail, 'conflict', 'usable', { key, cause: undefined });
}

/** On PostgreSQL, the call itself starts the snapshot before it waits. */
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

export function notInTransaction(callSite: string, key: string, dialect: SqlDialect, cause: unknown): LockOptionsError {
  return optionError(
    callSite,
    `tx is not in a transaction, so the lock on "${key}" would end at once. Pass the transaction that your library opened, ` +
      `or run ${HOW_TO_BEGIN[dialect]}`,
    cause,
  );
}

export function ended(callSite: string, cause: unknown): LockOptionsError {
  return optionError(
    callSite,
    'tx is a transaction that has ended already. Pass one that is open, and await the call within its callback',
    cause,
  );
}

export const SHORTEN_WAIT = "If it has a timeout, as with Prisma's $transaction(), keep wait shorter than that";

export function interrupted(key: string, cause: unknown): LockUnavailableError {
  return new LockUnavailableError(`"${key}" was not locked: the transaction ended during the call. ${SHORTEN_WAIT}.`, {
    key,
    cause,
  });
}

export function unavailable(cause: unknown, key: string, permanent: readonly unknown[]): LockUnavailableError {
  const { state, errno } = serverError(cause);
  const retryable = !permanent.includes(state) && !permanent.includes(errno);
  return new LockUnavailableError(`"${key}" could not be locked: ${detailOf(cause)}.`, {
    key,
    cause,
    retryable,
  });
}

export const ABORTED_TRANSACTION = '25P02';

export function explainAborted(error: unknown, key: string): LockTransactionError | undefined {
  if (serverError(error).state !== ABORTED_TRANSACTION) return undefined;
  return new LockTransactionError(
    `"${key}" was not locked: an earlier statement of the transaction has failed, and only a rollback is possible now.`,
    'aborted',
    'aborted',
    { key, cause: error },
  );
}

/** PostgreSQL's SQLSTATE for a full lock table, and for any other lack of memory. */
const OUT_OF_MEMORY = '53200';

/** The error is retryable, because another transaction may have filled the table. */
export function explainFullLockTable(cause: unknown, key: string): LockUnavailableError | undefined {
  if (serverError(cause).state !== OUT_OF_MEMORY) return undefined;
  return new LockUnavailableError(
    `The call for "${key}" failed: ${detailOf(cause)}. PostgreSQL's lock table is probably full: it keeps each key until ` +
      'its transaction ends, and all sessions share room for about max_locks_per_transaction * max_connections keys. ' +
      'Roll back, and commit in batches, for example of 100 keys.',
    { key, cause },
  );
}

export function explainTableError(error: unknown, user: TableUser): LockOptionsError | undefined {
  const { state, errno } = serverError(error);
  const fault =
    user.set.dialect === 'sqlite'
      ? sqliteFault((text) => sqliteSays(error, text))
      : (postgresDdl.faults[String(state)] ?? mysqlDdl.faults[String(errno)]);
  return fault && tableError(user, fault, `cannot use its tables: ${detailOf(error)}`, error);
}
