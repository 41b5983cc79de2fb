import { call, inherits, prototypeWith, type Members } from '../../utils/members.js';
import type { LeaveTransaction } from '../events/current-event.js';
import { WORK, type Admit, type Driver } from '../transactions/driver.js';
import { aroundBegin } from '../transactions/follow-begin.js';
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

export const mongodbDriver: Driver = {
  name: 'mongodb',
  // It can be installed under an alias.
  file: /[\\/]mongodb[^\\/]*[\\/]lib[\\/]sessions\.js$/,
  watch(exports, open) {
    const prototype = prototypeWith((Object(exports) as Members)['ClientSession'], 'isPinned', 'startTransaction');
    if (!prototype || !Object.getOwnPropertyDescriptor(prototype, 'isPinned')?.get) return false;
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
    wrapGetter(prototype, 'isPinned', (session) => {
      const refusal = isOpen(session) ? admit(session)(WORK) : undefined;
      if (refusal !== undefined) throw refusal;
    });
    return true;
  },
};
