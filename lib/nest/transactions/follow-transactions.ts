// No library reports the end of the transaction that the current async context is in. So the public methods that begin
// one are wrapped, on the application's own instance.
import type { DiscoveryService } from '@nestjs/core';
import { Transaction } from '../../core/engine/transactions/transaction.js';
import { isObject } from '../../core/options/index.js';
import { isolationLevelIn } from '../../sql-access/libraries/common/transactions.js';
import { call, fieldOf, hasMembers, inherits, unlessItThrows, type Members } from '../../utils/members.js';
import { withCallback, wrap, type Args, type Around } from '../../utils/method-wrappers.js';
import { isThenable } from '../../utils/thenable.js';
import { expectBegin } from './isolation.js';
import { isOpenTransaction, LIBRARIES } from './libraries.js';

/** Follows the transactions of each library that is a provider, or a field of one, as soon as Nest has created it. */
export function followProviders(discovery: DiscoveryService): void {
  for (const provider of [...discovery.getProviders(), ...discovery.getControllers()]) {
    const followProvider = (): void => unlessItThrows(() => followWithFields(provider.instance));
    followProvider();
    // No lifecycle hook runs in a testing module that is only compiled.
    void provider.settlementSignal?.asPromise().then(followProvider);
  }
}

function followWithFields(instance: unknown): void {
  if (!hasMembers(instance) || follow(instance) || Symbol.iterator in instance) return;
  for (const field of Object.keys(instance).map((name) => fieldOf(instance, name)))
    if (hasMembers(field)) unlessItThrows(() => follow(field));
}

/** Returns whether `db` belongs to a known library. */
function follow(db: Members): boolean {
  const isCls = inherits(db, 'withTransaction', 'withoutTransaction', 'isTransactionActive');
  if (isCls) followNestjsCls(db);
  return isCls || LIBRARIES.some((library) => library.follow?.(db, begins));
}

/** Covers the adapters of nestjs-cls for other libraries. */
function followNestjsCls(host: Members): void {
  wrap(host, ['withTransaction'], (method, args) => {
    const propagation = typeof args[0] === 'string' ? args[0] : 'REQUIRED';
    const isNew = ['REQUIRED', 'NESTED'].includes(propagation) && call(host, 'isTransactionActive') === false;
    return isNew || propagation === 'REQUIRES_NEW' ? runAsTransaction(method, args) : method(args);
  });
  // Its code does not see the writes of the transaction around it, and so counts as another one.
  wrap(host, ['withoutTransaction'], (method, args) =>
    call(host, 'isTransactionActive') === true ? runAsTransaction(method, args) : method(args),
  );
}

/** Without a callback, the application commits by itself, and only `keepLocks()` can keep its locks. */
function begins(defaultLevel?: () => unknown): Around {
  return (method, args, self) => {
    const options = args.find(isObject);
    // It is a savepoint, and so a part of that transaction. Sequelize and MikroORM name the transaction in an option.
    if ([self, options?.['transaction'], options?.['ctx']].some(isOpenTransaction)) return method(args);
    const level = args.find((arg) => typeof arg === 'string') ?? isolationLevelIn(args) ?? defaultLevel?.();
    if (args.some((arg) => typeof arg === 'function')) return runAsTransaction(method, args, level);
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

/** Calls a method that runs a callback among its arguments in a transaction. */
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
