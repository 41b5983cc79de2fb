import type { Begins, Transactions } from '../../sql-access/libraries/common/transactions.js';
import { call, inherits } from '../../utils/members.js';
import { derive, wrap } from '../../utils/method-wrappers.js';

export const mongodbTransactions: Transactions = {
  isOpen: (session) => inherits(session, 'inTransaction', 'endSession') && call(session, 'inTransaction') === true,
  follow(db, begins) {
    if (!inherits(db, 'startSession', 'useDb') && !inherits(db, 'startSession', 'withSession')) return false;
    follow(db, begins);
    return true;
  },
};

/** For a connection of Mongoose, whose `transaction()` also starts a session, and for a `MongoClient`. */
function follow(connection: unknown, begins: Begins): void {
  derive(connection, ['startSession'], (session) => wrap(session, ['withTransaction'], begins()));
  derive(connection, ['useDb', 'getClient'], (other) => follow(other, begins));
}
