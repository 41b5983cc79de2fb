import { Transaction } from '../engine/transactions/transaction.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** The options of {@link keepLocks}. */
export interface KeepLocksOptions {
  /**
   * The level that the transaction has. This option does not set it. State it on MySQL and MariaDB if the module cannot
   * see the level, as on a driver's connection after `SET TRANSACTION`. Default: the level that the ORM has set, or
   * else the one that the server reports.
   *
   * The module also sees a default level in the options of Sequelize, Prisma or TypeORM 1. It can ask the server only
   * if it has seen the transaction begin, or if the transaction is an argument of the locked method. Otherwise the
   * level is not checked.
   */
  readonly isolationLevel?: 'READ UNCOMMITTED' | 'READ COMMITTED' | 'REPEATABLE READ' | 'SERIALIZABLE';
}

const CALL_SITE = 'keepLocks()';

const RULES = {
  isolationLevel: rules.optional(rules.oneOf('READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE')),
} satisfies RulesFor<KeepLocksOptions>;

/**
 * Runs `transact`, and keeps the exclusive locks that are acquired in it until it has settled.
 *
 * Wrap this function around a transaction that you begin and commit manually, such as that of a `QueryRunner`, from its
 * `BEGIN` to its `COMMIT`. On MySQL and MariaDB, begin it with `READ COMMITTED`. Without this function, a locked or
 * idempotent service method fails if the open transaction is an argument, or a field of one such as `transaction`,
 * `session` or `client`. Nothing detects a transaction that reaches the method in another way, one around `withLock()`,
 * or a client of pg that lacks `getTransactionStatus()`.
 *
 * The module keeps locks by itself for these transactions. It wraps the methods on your instance of the library, which
 * must be a provider or a field of one:
 *
 * - `@Transactional()` of nestjs-cls, typeorm-transactional or MikroORM, on a caller or on the locked method
 * - `transaction(callback)` of TypeORM, Sequelize, Knex, Drizzle, Prisma 8 and Mongoose
 * - `$transaction(callback)` of Prisma 7, and `transaction().execute(callback)` of Kysely
 * - `transactional(callback)` and `flush()` of MikroORM, and `session.withTransaction(callback)` of MongoDB
 *
 * The same rules apply in both cases:
 *
 * - A lock from `withLock()` or `acquire()` is kept too, even after `release()`. Its `maxHold` and `renew: false` still
 *   apply. Permits, shared locks and leaders are not kept.
 * - The transaction can lock the same key again. Its calls take turns, each with its own options. A call that is nested
 *   in another still needs `reentrant`.
 * - An inner transaction leaves its locks to the outer one, even with `REQUIRES_NEW`. So does code under
 *   `NOT_SUPPORTED`.
 * - With `onLost: 'throw'`, a loss that is known by the end of an ORM's callback causes a rollback.
 * - Two transactions that lock two keys in opposite orders wait for each other until they fail. Take the keys in one
 *   lock first, and make the inner locks `reentrant`. Do not await another process that needs one of the keys.
 *
 * A transaction of MongoDB always reads from a snapshot. The driver runs it again if it writes a document that the
 * previous holder has changed. If it only reads such a document, lock before its first query.
 *
 * @returns the result of `transact`, after the release
 * @throws LockLostError if a lock with `onLost: 'throw'` was lost before `transact` returned
 */
export async function keepLocks<T>(transact: () => T | PromiseLike<T>, options: KeepLocksOptions = {}): Promise<T> {
  rules.func('a function that begins and ends the transaction')(transact, 'the argument', CALL_SITE);
  const shape = { callSite: CALL_SITE, example: "{ isolationLevel: 'READ COMMITTED' }" };
  const { isolationLevel } = readOptions(shape, RULES, options);
  return (await Transaction.run((transaction) => {
    transaction.isolationLevel = isolationLevel;
    transaction.commitsInCallback = true;
    return transaction.runCallback(transact);
  })) as T;
}
