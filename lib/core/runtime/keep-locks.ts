import { Transaction } from '../engine/transactions/transaction.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** The options of {@link keepLocks}. */
export interface KeepLocksOptions {
  /**
   * The level that the transaction has. This option does not set it. State it on MySQL and MariaDB if the module cannot
   * see the level, as on a driver's connection after `SET TRANSACTION`. Default: the level that the ORM has set, or
   * else the one that the server reports.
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
 * The module does that by itself for the callback transactions of an ORM. Wrap this function around a transaction that
 * you begin and commit manually, such as that of a `QueryRunner`, from its `BEGIN` to its `COMMIT`. On MySQL and
 * MariaDB, begin it with `READ COMMITTED`.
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
    return transaction.runCallback(transact);
  })) as T;
}
