// No library reports the end of the current transaction, so the public methods that begin one are wrapped, on the
// application's own instance.
import { Transaction, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { isObject } from '../../core/options/index.js';
import { isolationLevelIn, type Exit } from '../../sql-access/libraries/common/transactions.js';
import { call, fieldOf, hasMembers, inherits, unlessItThrows, type Members } from '../../utils/members.js';
import { withCallback, wrap, type Args, type Around } from '../../utils/method-wrappers.js';
import { isThenable } from '../../utils/thenable.js';
import { replacingExit, runWithOwnExit } from '../events/current-event.js';
import { expectBegin } from './isolation.js';
import { isOpenTransaction, LIBRARIES } from './libraries.js';
import { watchDrivers } from './watch-drivers.js';

const followed = new WeakSet<object>();

export function followTransactions(instance: Members): void {
  if (follow(instance) || Symbol.iterator in instance) return;
  for (const field of Object.keys(instance).map((name) => fieldOf(instance, name)))
    if (hasMembers(field)) unlessItThrows(() => follow(field));
}

/** Returns whether `db` belongs to a known library. */
function follow(db: Members): boolean {
  if (inherits(db, 'withTransaction', 'withoutTransaction', 'isTransactionActive')) followNestjsCls(db);
  else if (!LIBRARIES.some((library) => library.follow?.(db, begins, replacingExit))) return false;
  // A library can load its driver late.
  if (!followed.has(db)) watchDrivers();
  followed.add(db);
  return true;
}

/** Covers the adapters of nestjs-cls for other libraries. Each nested call has a copy of the host's transaction. */
function followNestjsCls(host: Members): void {
  const isActive = (): boolean => call(host, 'isTransactionActive') === true;
  const exit: Exit = (start) => call(host, 'withoutTransaction', start);
  wrap(host, ['withTransaction'], (method, args) => {
    const propagation = typeof args[0] === 'string' ? args[0] : 'REQUIRED';
    const needsOne = ['REQUIRED', 'NESTED'].includes(propagation);
    if (propagation === 'REQUIRES_NEW' || (needsOne && !isActive()))
      return runWithOwnExit(host, exit, () => runAsTransaction(method, args));
    if (!needsOne && propagation !== 'MANDATORY') return method(args);
    // A listener has joined its sender's transaction. A call that outlasts that needs a new one.
    const again: Exit = (start) => call(host, 'withTransaction', 'REQUIRES_NEW', args.find(isObject) ?? {}, start);
    return replacingExit(host, again, () => method(args));
  });
  // Its callback does not see the writes of the enclosing transaction, so it counts as another one.
  wrap(host, ['withoutTransaction'], (method, args) =>
    isActive() && TransactionScope.current() ? runAsTransaction(method, args) : method(args),
  );
}

/** Without a callback, the application commits by itself, and only `keepLocks()` can keep its locks. */
function begins(defaultLevel?: () => unknown, exit?: Exit): Around {
  return (method, args, self) => {
    const options = args.find(isObject);
    // A savepoint is part of its transaction, which Sequelize and MikroORM name in an option.
    if ([self, options?.['transaction'], options?.['ctx']].some(isOpenTransaction)) return method(args);
    const level = args.find((arg) => typeof arg === 'string') ?? isolationLevelIn(args) ?? defaultLevel?.();
    if (args.some((arg) => typeof arg === 'function')) {
      const run = (): unknown => runAsTransaction(method, args, level);
      return exit ? runWithOwnExit(self as object, exit, run) : run();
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

function runAsTransaction(method: (args: Args) => unknown, args: Args, level?: unknown): unknown {
  return Transaction.run((transaction) => {
    const noteBegin = expectBegin(level);
    return method(
      withCallback(args, (callback, [tx]) => {
        noteBegin?.(tx);
        return transaction.runCallback(callback);
      }),
    );
  });
}
