// No library reports the end of the current transaction, so the public methods that begin one are wrapped, on the
// application's own instance.
import { Transaction } from '../../core/engine/transactions/transaction.js';
import { isObject } from '../../core/options/index.js';
import { isThenable } from '../../utils/thenable.js';
import { runInOwnTransaction, type LeaveTransaction } from '../events/current-event.js';
import { settlingAs, withCallback, type Args, type Around } from '../wrappers.js';
import { expectBegin } from './isolation.js';
import { isOpenTransaction } from './open-transaction.js';

export function isolationLevelIn(options: Args): unknown {
  return options.find(isObject)?.['isolationLevel'];
}

/**
 * Returns the wrapper for a method that begins a transaction. Without a callback, the application commits by itself,
 * and only `keepLocks()` can keep its locks.
 *
 * @param leave for a library that keeps its transaction in the async context. The method's `this` identifies it
 */
export function aroundBegin(defaultLevel?: () => unknown, leave?: LeaveTransaction): Around {
  return (method, args, self) => {
    const options = args.find(isObject);
    // A savepoint is part of its transaction, which Sequelize and MikroORM name in an option.
    if ([self, options?.['transaction'], options?.['ctx']].some(isOpenTransaction)) return method(args);
    const level = args.find((arg) => typeof arg === 'string') ?? isolationLevelIn(args) ?? defaultLevel?.();
    if (args.some((arg) => typeof arg === 'function')) {
      const run = (): unknown => runAsTransaction(method, args, level);
      return leave ? runInOwnTransaction(self as object, leave, run) : run();
    }
    const noteBegin = expectBegin(level);
    const begun = method(args);
    if (noteBegin === undefined || !isThenable(begun)) return begun;
    return begun.then((tx) => {
      // A QueryRunner is its own transaction.
      noteBegin(tx ?? self);
      return tx;
    });
  };
}

export function runAsTransaction(method: (args: Args) => unknown, args: Args, level?: unknown): unknown {
  let returned: unknown;
  const outcome = Transaction.run((transaction) => {
    const noteBegin = expectBegin(level);
    returned = method(
      withCallback(args, (callback, [tx]) => {
        noteBegin?.(tx);
        return transaction.runCallback(callback);
      }),
    );
    return returned;
  });
  return settlingAs(returned, outcome);
}
