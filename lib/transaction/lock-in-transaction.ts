import { isLockError, LockErrorCode, type LockError } from '../core/errors/index.js';
import { canonicalKey, checkKeys } from '../core/keys/index.js';
import { optionError } from '../core/options/index.js';
import { transactionOf, type SqlClient, type TransactionExecutor } from '../sql-access/executor.js';
import { saysTransactionEnded } from '../sql-access/library-errors.js';
import { mysqlTransactionLock } from './mysql-transaction-lock.js';
import { postgresTransactionLock } from './postgres-transaction-lock.js';
import { ended, explainFullLockTable, explainTableError, interrupted, unavailable } from './transaction-errors.js';
import { TransactionLock, type Extras, type TransactionLockDialect } from './transaction-lock.js';
import {
  readTransactionOptions,
  type TransactionLockOptions,
  type TransactionLockSettings,
} from './transaction-options.js';

/** A lock that is held until its transaction ends. It has no release method. */
export interface TransactionHold {
  /** The locked key, with its UUIDs and ObjectIds in lower case. For a list, all, sorted and joined with `, `. */
  readonly key: string;
  /**
   * A token for fencing writes outside the database, or `undefined` without `fencing: true`. It is greater than that of
   * every earlier holder of the key with the same `table`, even one that rolled back. It is not comparable with the
   * tokens of a store. A list has one token, which holds for each of its keys.
   */
  readonly fencingToken: bigint | undefined;
}

/**
 * Acquires the lock on `key` within the caller's open transaction, together with a fencing token. The result can be
 * passed to `fencingHeaders()`, `fencedRow()` or `fencedKey()`. The other overload describes the lock and its errors.
 */
export function lockInTransaction(
  tx: SqlClient,
  key: string | readonly string[],
  options: TransactionLockOptions & { readonly fencing: true },
): Promise<TransactionHold & { readonly fencingToken: bigint }>;
/**
 * Acquires the lock on `key` within the caller's open transaction. The server releases it at commit or rollback, so the
 * next holder sees this holder's writes. There is no manual release, no ttl and no renewal. If the process crashes, the
 * server releases it at once, or when a running statement has ended. The lock is reentrant within one transaction.
 *
 * Await it before the transaction reads the protected data, and use `READ COMMITTED`. Otherwise, a snapshot can
 * hide those writes. On PostgreSQL, the call fails at any higher level. On MySQL and MariaDB, it fails under
 * `REPEATABLE READ` if the key has had another holder since the transaction's first read or lock.
 *
 * The lock excludes only other `lockInTransaction()` calls with the same `mode`, and for row locks the same `table`. It
 * does not exclude the users of a lock store, and needs no `LockModule`. It works behind PgBouncer in transaction mode.
 * It is local to one server, so Galera and multi-primary Group Replication do not lock the key on other nodes.
 *
 * Concurrent calls in one transaction run one at a time, and never undo its other statements. A failure other than
 * contention also fails the calls that are queued behind it. A concurrent branch can outlive a rollback: with pg,
 * mysql2, TypeORM and Drizzle, its statements are then committed one by one, or run in another request's transaction.
 * On MySQL and MariaDB, a deadlock rolls back at once, so even `Promise.allSettled()` does not prevent that.
 *
 * Acquire the lock in the outer transaction, while no nested one is running. On PostgreSQL, rolling back to an earlier
 * savepoint releases it. On MySQL 8 with `REPEATABLE READ`, such a rollback blocks other transactions that lock a key
 * for the first time, until yours ends. On MySQL and MariaDB, a concurrent nested transaction and a call can make each
 * other fail.
 *
 * A lock on a standby or a demoted primary would exclude nobody, so the call fails there with `LockUnavailableError`.
 * It checks for recovery and `default_transaction_read_only` on PostgreSQL, and for `read_only` and `innodb_read_only`
 * on MySQL and MariaDB. Roll back and discard the connection (`client.release(true)` with pg, `connection.destroy()`
 * with mysql2), so that the pool connects to the new primary. A transaction that holds a lock is not notified of a
 * failover, nor is one that waits on PostgreSQL.
 *
 * @param tx an open transaction on PostgreSQL, MySQL or MariaDB: a driver's connection after `BEGIN`, or what an ORM
 *   passes to its transaction callback
 * @param key the key to lock, compared byte by byte, apart from the case of UUIDs and ObjectIds. A list is locked in
 *   sorted order, with one `wait`. If it fails, some of its keys may stay locked until the transaction ends
 * @throws LockContendedError when another transaction held the key for longer than `wait`; the transaction remains
 *   usable
 * @throws LockTransactionError when the transaction is a deadlock victim, has an old snapshot or cannot continue;
 *   `error.transaction` gives its state
 * @throws LockUnavailableError when the server failed or did not reply, PostgreSQL's lock table is full, or the library
 *   ended the transaction during the call; roll back. With `retryable: false`, the transaction is read-only
 * @throws LockOptionsError when `tx` is not an open transaction, an option is invalid, or a table is missing, lacks a
 *   column or a privilege, is not InnoDB, or has row-level security; roll back, because on MySQL and MariaDB the key
 *   may stay locked until then. Nothing checks the tables at start-up
 * @throws LockKeyError when a key is not a well-formed string of 1 to 2,048 characters, or a list is empty or has
 *   more than 1,000 keys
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

/** Acquires the keys in their order, and returns a fencing token if the settings ask for one. */
export function lockInSession(
  session: TransactionExecutor,
  keys: readonly string[],
  settings: TransactionLockSettings,
  extras?: Extras,
): Promise<bigint | undefined> {
  const lock = new TransactionLock(session, keys, settings, extras);
  return runQueued(lock, (dialect) => acquire(lock, dialect));
}

/** Returns an identifier of the open transaction. Several `tx` objects can wrap one, and a connection serves many. */
export function identifyTransaction(
  session: TransactionExecutor,
  key: string,
  settings: TransactionLockSettings,
): Promise<string> {
  const lock = new TransactionLock(session, [key], settings);
  return runQueued(lock, (dialect) => dialect.identify(lock));
}

/** Runs the statements of a call after the earlier calls on its connection, and explains their errors. */
function runQueued<T>(lock: TransactionLock, work: (dialect: TransactionLockDialect) => Promise<T>): Promise<T> {
  const { session, key, settings } = lock;
  const dialect = session.dialect === 'postgres' ? postgresTransactionLock : mysqlTransactionLock;
  return lock.afterOthers(async () => {
    try {
      return await work(dialect);
    } catch (error) {
      if (isForCaller(error)) throw error;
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
 * The numbers of the calls that are running. Calls through different wrappers of one connection can overlap, so each
 * needs a name of its own. Names are reused, since each adds entries to the server's statement statistics.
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

/**
 * Whether an error is already the one that the caller receives. A reply that was not understood is still to be reported
 * as an outage.
 */
function isForCaller(error: unknown): error is LockError {
  return isLockError(error) && error.code !== LockErrorCode.Store;
}
