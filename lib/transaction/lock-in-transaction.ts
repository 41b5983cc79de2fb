import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { canonicalKey, checkKeys } from '../core/keys/index.js';
import { optionError } from '../core/options/index.js';
import { transactionOf, type SqlClient, type TransactionExecutor } from '../sql-access/executor.js';
import { saysTransactionEnded } from '../sql-access/library-errors.js';
import { mysqlTransactionLock } from './mysql-transaction-lock.js';
import { postgresTransactionLock } from './postgres-transaction-lock.js';
import {
  ended,
  explainAborted,
  explainFullLockTable,
  explainTableError,
  interrupted,
  unavailable,
} from './transaction-errors.js';
import { TransactionLock, type PiggybackedWork, type TransactionLockDialect } from './transaction-lock.js';
import {
  readTransactionOptions,
  type TransactionLockOptions,
  type TransactionLockSettings,
} from './transaction-options.js';

/** A lock that is held until its transaction ends. It has no release method. */
export interface TransactionHold {
  /** The key, with UUIDs and ObjectIds in lower case. A list is sorted, and joined with `, `. */
  readonly key: string;
  /**
   * The token for fencing writes outside the database, with `fencing: true`. It exceeds that of every earlier holder of
   * the keys with the same `table`, even one that rolled back. It is not comparable with the tokens of a store.
   */
  readonly fencingToken: bigint | undefined;
}

/** Locks `key` until the transaction ends, and issues a token for `fencingHeaders()` or `fencedKey()`. */
export function lockInTransaction(
  tx: SqlClient,
  key: string | readonly string[],
  options: TransactionLockOptions & { readonly fencing: true },
): Promise<TransactionHold & { readonly fencingToken: bigint }>;
/**
 * Locks `key` until the caller's open transaction commits or rolls back. The lock is reentrant within the transaction.
 * It excludes only `lockInTransaction()` calls with the same `mode`, and for row locks the same `table`.
 *
 * Await it before the transaction reads the protected data, and use `READ COMMITTED`, or a snapshot can hide the
 * previous holder's writes. PostgreSQL's higher levels are refused.
 *
 * @param tx a driver's connection after `BEGIN`, or an ORM's transaction, on PostgreSQL, MySQL or MariaDB
 * @param key a key, or a list, which is locked in sorted order
 * @throws LockContendedError after `wait`; the transaction remains usable
 * @throws LockTransactionError after a deadlock or with an old snapshot; retry the transaction
 * @throws LockUnavailableError, LockOptionsError if the server, `tx` or a table is unusable; roll back
 */
export function lockInTransaction(
  tx: SqlClient,
  key: string | readonly string[],
  options?: TransactionLockOptions,
): Promise<TransactionHold>;
export async function lockInTransaction(
  tx: SqlClient,
  key: string | readonly string[],
  options: TransactionLockOptions = {},
): Promise<TransactionHold> {
  const callSite = 'lockInTransaction()';
  const keys = [...new Set(checkKeys(key, callSite).map((each) => canonicalKey(each)))].sort();
  const session = transactionOf(tx, callSite);
  if (session.dialect === 'sqlite') {
    throw optionError(
      callSite,
      'tx is a transaction of SQLite, which locks the whole file and no single key. Put @DistributedLock() or withLock() around the whole transaction instead, with one key for all transactions that share a connection, as those of TypeORM do',
    );
  }
  const fencingToken = await lockInSession(session, keys, readTransactionOptions(options, session, callSite));
  return { key: keys.join(', '), fencingToken };
}

export function lockInSession(
  session: TransactionExecutor,
  keys: readonly string[],
  settings: TransactionLockSettings,
  piggybacked?: PiggybackedWork,
): Promise<bigint | undefined> {
  const lock = new TransactionLock(session, keys, settings, piggybacked);
  return runQueued(lock, (dialect) => acquire(lock, dialect));
}

/** Asks the server, because several `tx` objects can wrap one transaction, and a connection serves many. */
export function identifyTransaction(
  session: TransactionExecutor,
  key: string,
  settings: TransactionLockSettings,
): Promise<string> {
  const lock = new TransactionLock(session, [key], settings);
  return runQueued(lock, (dialect) => dialect.identify(lock));
}

function runQueued<T>(lock: TransactionLock, work: (dialect: TransactionLockDialect) => Promise<T>): Promise<T> {
  const { session, key, settings } = lock;
  const dialect = session.dialect === 'postgres' ? postgresTransactionLock : mysqlTransactionLock;
  return lock.afterOthers(async () => {
    try {
      return await work(dialect);
    } catch (error) {
      const aborted = explainAborted(error, key);
      if (aborted) throw aborted;
      // A reply that was not understood is reported as an outage below.
      if (isLockError(error) && error.code !== LockErrorCode.Store) throw error;
      // A transaction that ends during the call, for example at Prisma's timeout, is not a mistake of the caller.
      if (saysTransactionEnded(error)) throw lock.hasReply ? interrupted(key, error) : ended(settings.callSite, error);
      throw (
        explainTableError(error, settings) ??
        explainFullLockTable(error, key) ??
        unavailable(error, key, dialect.permanent)
      );
    }
  });
}

/**
 * The numbers of the running calls. Calls through different wrappers of one connection can overlap, so each needs its
 * own name. Names are reused, since each adds entries to the server's statement statistics.
 */
const running = new Set<number>();

async function acquire(lock: TransactionLock, dialect: TransactionLockDialect): Promise<bigint | undefined> {
  let number = 0;
  while (running.has(number)) number += 1;
  running.add(number);
  try {
    return await dialect.acquire(lock, `call_${number}`);
  } finally {
    running.delete(number);
  }
}
