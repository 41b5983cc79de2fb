import { isOpenSqlTransaction } from '../../sql-access/libraries/index.js';
import { call, hasMembers, inherits, type Members } from '../../utils/members.js';

const isOpenInMongodb = (session: Members): boolean =>
  inherits(session, 'inTransaction', 'endSession') && call(session, 'inTransaction') === true;

/** Only the `sql` of a transaction has `savepoint()`. It does not reveal whether it has ended. */
const isOpenInPostgresJs = (sql: object): boolean =>
  typeof sql === 'function' && Object.hasOwn(sql, 'savepoint') && Object.hasOwn(sql, 'unsafe');

export const isOpenTransaction = (db: unknown): boolean =>
  hasMembers(db) && (isOpenInMongodb(db) || isOpenInPostgresJs(db) || isOpenSqlTransaction(db));
