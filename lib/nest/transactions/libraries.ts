import type { Transactions } from '../../sql-access/libraries/common/transactions.js';
import { SQL_TRANSACTIONS } from '../../sql-access/libraries/index.js';
import { hasMembers } from '../../utils/members.js';
import { mongodbTransactions } from './mongodb.js';

export const LIBRARIES: readonly Transactions[] = [mongodbTransactions, ...SQL_TRANSACTIONS];

export const isOpenTransaction = (db: unknown): boolean =>
  hasMembers(db) && LIBRARIES.some((library) => library.isOpen(db));
