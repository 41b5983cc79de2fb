import { call, inherits, prototypeWith, type Members } from '../../utils/members.js';
import type { LeaveTransaction } from '../events/current-event.js';
import type { ConnectionState, Driver } from '../transactions/driver.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { WORK } from '../transactions/steps.js';
import { WatchedConnection } from '../transactions/watched-connection.js';
import { derive, wrap, wrapGetter } from '../wrappers.js';

/** Follows a `MongoClient`, or a Mongoose connection, whose `transaction()` also starts a session. */
export function followMongodb(db: Members): boolean {
  if (!inherits(db, 'startSession', 'useDb') && !inherits(db, 'startSession', 'withSession')) return false;
  follow(db);
  return true;
}

interface Mongoose {
  readonly base?: {
    readonly transactionAsyncLocalStorage?: {
      getStore(): { readonly session: { inTransaction(): boolean } } | undefined;
      run(store: undefined, callback: () => unknown): unknown;
    };
  };
}

function follow(connection: unknown): void {
  // With the option `transactionAsyncLocalStorage`, Mongoose keeps the session in the async context.
  const leave: LeaveTransaction = (start) => {
    const storage = (connection as Mongoose).base?.transactionAsyncLocalStorage;
    return storage?.getStore()?.session.inTransaction() === false ? storage.run(undefined, start) : start();
  };
  derive(connection, ['startSession'], (session) => wrap(session, ['withTransaction'], aroundBegin(undefined, leave)));
  derive(connection, ['useDb', 'getClient'], follow);
}

const stateOf = (session: unknown): ConnectionState => (call(session as Members, 'inTransaction') ? 'open' : 'idle');

export const mongodbDriver: Driver = {
  name: 'mongodb',
  // It can be installed under an alias.
  file: /[\\/]mongodb[^\\/]*[\\/]lib[\\/]sessions\.js$/,
  watch(exports) {
    const prototype = prototypeWith((Object(exports) as Members)['ClientSession'], 'isPinned', 'startTransaction');
    if (!prototype || !Object.getOwnPropertyDescriptor(prototype, 'isPinned')?.get) return false;
    const sessions = new WeakMap<object, WatchedConnection>();
    const watchOf = (session: unknown): WatchedConnection =>
      sessions.getOrInsertComputed(
        session as object,
        (tx) => new WatchedConnection({ dialect: 'mongodb', tx }, stateOf(tx)),
      );
    wrap(prototype, ['startTransaction'], (start, args, session) => {
      const watched = watchOf(session);
      // First, because the driver throws if the session is already in a transaction.
      const result = start(args);
      watched.admit([{ kind: 'begin' }]);
      return result;
    });
    wrap(prototype, ['abortTransaction'], (abort, args, session) => {
      watchOf(session).admit([{ kind: 'rollback' }]);
      return abort(args);
    });
    wrap(prototype, ['commitTransaction'], async (commit, args, session) => {
      const refusal = watchOf(session).admit([{ kind: 'commit' }]);
      try {
        if (refusal === undefined) return await commit(args);
        await call(session as Members, 'abortTransaction');
        // withTransaction() assumes that every error of a commit is the driver's.
        throw Object.assign(refusal.error, { hasErrorLabel: () => false });
      } finally {
        watchOf(session).onReply(stateOf(session), true);
      }
    });
    // Nothing public precedes an operation. Each reads this getter as it starts, in the async context of its caller.
    wrapGetter(prototype, 'isPinned', (session) => {
      const refusal = stateOf(session) === 'open' ? watchOf(session).admit(WORK) : undefined;
      if (refusal !== undefined) throw refusal.error;
    });
    return true;
  },
};
