import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { checkKey } from '../core/keys/index.js';
import { mysqlDialect } from './mysql.dialect.js';
import { postgresDialect } from './postgres.dialect.js';
import { RELEASE_SAVEPOINT, TransactionLock, type LockingDialect } from './transaction-lock.js';
import { ended, openSession, PLACE } from './transaction-session.js';
import type { TransactionSource } from './transaction-source.js';
import { saysTransactionEnded, toLockError } from './transaction.errors.js';
import { readTransactionOptions, type TransactionLockOptions } from './transaction.options.js';

/** A lock that lives as long as the transaction it was taken in. There is nothing to release. */
export interface TransactionHold {
  /** What is locked. */
  readonly key: string;
  /**
   * Larger than that of every earlier hold of the key under the same `table`, rolled back or not; for writes to resources outside of the
   * database. Only with `fencing: true`. Not comparable with the tokens of a store.
   */
  readonly fencingToken: bigint | undefined;
}

/** The last call on each connection. */
const calls = new WeakMap<object, Promise<unknown>>();

/**
 * Takes the lock on `key` within the caller's open transaction. The server releases it when the transaction commits or
 * rolls back, so that the next holder sees what this one has written. There is no other way to release it, no ttl and no
 * renewal. Within one transaction a key may be taken again at no cost.
 *
 * Call it before the transaction reads what the lock protects: under `REPEATABLE READ` (MySQL's default) whatever has been read
 * before stays as it was. Await it before the next statement of the same transaction.
 *
 * Such a lock excludes others who take it by `lockInTransaction()`, in the same mode: not those who use a store.
 *
 * @param tx the transaction: a Client or PoolClient of pg, a connection of mysql2, an EntityManager or QueryRunner of TypeORM, a
 *   Transaction of Knex or Kysely, or an adapter (see {@link SqlTransaction})
 * @param key what must be exclusive, compared byte by byte
 * @throws LockContendedError when somebody else kept the key for longer than `wait`; the transaction goes on as if the call had not been made
 * @throws LockTransactionError when the server chose the transaction to break a deadlock, or it cannot go on; its `transaction` tells the state
 * @throws LockUnavailableError when the server failed or did not answer; roll back
 * @throws LockOptionsError when `tx` is no open transaction, an option is wrong, or the lock table's engine is not InnoDB (MySQL)
 * @throws LockKeyError when the key is not a non-empty, well-formed text
 */
export async function lockInTransaction(
  tx: TransactionSource,
  key: string,
  options: TransactionLockOptions = {},
): Promise<TransactionHold> {
  checkKey(key, PLACE);
  const session = openSession(tx);
  const lock = new TransactionLock(session, key, readTransactionOptions(options, session.dialect));
  const dialect = session.dialect === 'postgres' ? postgresDialect : mysqlDialect;
  const fencingToken = await afterOthers(session.connection, () => take(lock, dialect));
  return { key, fencingToken };
}

/** One call at a time on one connection: savepoints nest, so that two calls side by side would undo each other's. */
function afterOthers<T>(connection: object, work: () => Promise<T>): Promise<T> {
  const before = calls.get(connection);
  const call = before ? before.then(work) : work();
  const settled = call.catch(() => undefined);
  calls.set(connection, settled);
  return call;
}

/** Takes the lock under a savepoint, which goes with whatever was set or locked since when that fails. */
async function take(lock: TransactionLock, dialect: LockingDialect): Promise<bigint | undefined> {
  const { key } = lock;
  try {
    for (const text of dialect.begin) await lock.run(text);
  } catch (error) {
    if (isLockError(error)) throw error;
    if (saysTransactionEnded(error)) throw ended(error);
    throw dialect.beginError(error, lock) ?? toLockError(error, key, dialect);
  }
  try {
    if (!(await dialect.take(lock))) throw lock.contended();
    const token = lock.settings.fencing ? await dialect.drawToken(lock) : undefined;
    await lock.run(RELEASE_SAVEPOINT);
    return token;
  } catch (error) {
    const undone = await lock.undo();
    // Contention promises a transaction that goes on.
    if (isLockError(error) && (undone === undefined || error.code !== LockErrorCode.Contended)) throw error;
    throw (await dialect.failureOf(error, lock, undone)) ?? toLockError(error, key, dialect);
  }
}
