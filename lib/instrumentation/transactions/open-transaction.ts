import { isOpenSqlTransaction } from '../../sql-access/libraries/index.js';
import { call, hasMembers, inherits, type Members } from '../../utils/members.js';

const isOpenInMongodb = (session: Members): boolean =>
  inherits(session, 'inTransaction', 'endSession') && call(session, 'inTransaction') === true;

export const isOpenTransaction = (db: unknown): boolean =>
  hasMembers(db) && (isOpenInMongodb(db) || isOpenSqlTransaction(db));
