import { WORK, type Admit, type Driver } from '../../sql-access/libraries/common/driver.js';
import type { Begins, Exit, Transactions } from '../../sql-access/libraries/common/transactions.js';
import { call, inherits, prototypeWith, type Members } from '../../utils/members.js';
import { derive, wrap } from '../../utils/method-wrappers.js';

export const mongodbTransactions: Transactions = {
  isOpen: (session) => inherits(session, 'inTransaction', 'endSession') && call(session, 'inTransaction') === true,
  follow(db, begins) {
    if (!inherits(db, 'startSession', 'useDb') && !inherits(db, 'startSession', 'withSession')) return false;
    follow(db, begins);
    return true;
  },
};

interface Mongoose {
  readonly base?: {
    readonly transactionAsyncLocalStorage?: {
      getStore(): { readonly session: { inTransaction(): boolean } } | undefined;
      run(store: undefined, callback: () => unknown): unknown;
    };
  };
}

/** Follows a `MongoClient`, or a Mongoose connection, whose `transaction()` also starts a session. */
function follow(connection: unknown, begins: Begins): void {
  // With the option `transactionAsyncLocalStorage`, Mongoose keeps the session in the async context.
  const exit: Exit = (start) => {
    const storage = (connection as Mongoose).base?.transactionAsyncLocalStorage;
    return storage?.getStore()?.session.inTransaction() === false ? storage.run(undefined, start) : start();
  };
  derive(connection, ['startSession'], (session) => wrap(session, ['withTransaction'], begins(undefined, exit)));
  derive(connection, ['useDb', 'getClient'], (other) => follow(other, begins));
}

export const mongodbDriver: Driver = {
  name: 'mongodb',
  // It can be installed under an alias.
  file: /[\\/]mongodb[^\\/]*[\\/]lib[\\/]sessions\.js$/,
  watch(exports, open) {
    const prototype = prototypeWith((Object(exports) as Members)['ClientSession'], 'isPinned', 'startTransaction');
    const pinned = prototype && Object.getOwnPropertyDescriptor(prototype, 'isPinned');
    if (pinned?.get === undefined) return false;
    const sessions = new WeakMap<object, Admit>();
    const isOpen = (session: unknown): boolean => call(session as Members, 'inTransaction') === true;
    const watchSession = (tx: object): Admit =>
      open({ dialect: 'mongodb', tx, state: () => (isOpen(tx) ? 'open' : 'idle') });
    const admit = (session: unknown): Admit => sessions.getOrInsertComputed(session as object, watchSession);
    wrap(prototype, ['startTransaction'], (start, args, session) => {
      admit(session)({ kind: 'control' });
      return start(args);
    });
    wrap(prototype, ['abortTransaction'], (abort, args, session) => {
      admit(session)({ kind: 'rollback' });
      return abort(args);
    });
    wrap(prototype, ['commitTransaction'], async (commit, args, session) => {
      const refusal = admit(session)({ kind: 'commit' });
      if (refusal === undefined) return commit(args);
      await call(session as Members, 'abortTransaction');
      // withTransaction() assumes that every error of a commit is the driver's.
      throw Object.assign(refusal, { hasErrorLabel: () => false });
    });
    // Nothing public precedes an operation. Each reads this getter as it starts, in the async context of its caller.
    Object.defineProperty(prototype, 'isPinned', {
      get(this: object): unknown {
        const refusal = isOpen(this) ? admit(this)(WORK) : undefined;
        if (refusal !== undefined) throw refusal;
        return pinned.get?.call(this);
      },
    });
    return true;
  },
};
