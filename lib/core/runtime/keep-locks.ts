import { Transaction } from '../engine/transactions/transaction.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** The options of {@link keepLocks}. */
export interface KeepLocksOptions {
  /**
   * The level that the transaction has. This option does not set it. State it if you set the level with a statement,
   * and the module does not watch the driver. Default: the level that the ORM or a statement has set, or else the one
   * that the server reports.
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
 * Wrap this function around a transaction that the module does not follow, such as that of a `QueryRunner`, from its
 * `BEGIN` to its `COMMIT`. On MySQL and MariaDB, begin it with `READ COMMITTED`. Each call counts as one transaction,
 * so do not wrap a savepoint.
 *
 * These rules apply here, and to the transactions that the module follows by itself:
 *
 * - A lock from `withLock()` or `acquire()` is kept too, even after `release()`. Its `maxHold` and `renew: false` still
 *   apply. Permits, shared locks and leaders are not kept.
 * - The transaction can lock the same key again. Its calls take turns, each with its own options. A call that is nested
 *   in another still needs `reentrant`.
 * - An inner transaction, or code under `NOT_SUPPORTED`, cannot use the keys of the outer one. Its own keys stay
 *   locked until the outer one has ended.
 * - Two transactions that lock two keys in opposite orders wait for each other until they fail. Take the keys in one
 *   lock first, and make the inner locks `reentrant`. Do not await another process that needs one of the keys.
 *
 * @returns the result of `transact`, after the release
 * @throws LockLostError after the commit, if a lock with `onLost: 'throw'` was lost too late for a rollback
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
