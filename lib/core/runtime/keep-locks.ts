import { Transaction } from '../engine/transactions/transaction.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** The options of {@link keepLocks}. */
export interface KeepLocksOptions {
  /**
   * Declares the level of the transaction, without setting it. Needed if a statement sets it on a driver that the
   * module does not watch. Default: the level that the ORM, a statement or the server has set.
   */
  readonly isolationLevel?: 'READ UNCOMMITTED' | 'READ COMMITTED' | 'REPEATABLE READ' | 'SERIALIZABLE';
}

const CALL_SITE = 'keepLocks()';

const RULES = {
  isolationLevel: rules.optional(rules.oneOf('READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE')),
} satisfies RulesFor<KeepLocksOptions>;

/**
 * Runs `transact`, and keeps the exclusive locks that are acquired in it until it has settled, even after `release()`.
 * `maxHold` and `renew: false` still apply.
 *
 * Wrap it around a transaction that the module does not follow, from its `BEGIN` to its `COMMIT`, but not around a
 * savepoint, because each call counts as one transaction. On MySQL and MariaDB, use `READ COMMITTED`.
 *
 * An inner transaction, or code under `NOT_SUPPORTED`, cannot use the keys of the outer one. Its own keys stay locked
 * until the outer one ends.
 *
 * Do not await another process that needs one of the keys: it waits for your commit.
 *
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
