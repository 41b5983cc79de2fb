import { detailOf, type LockOptionsError } from '../core/errors/index.js';
import { findObject } from '../sql/tables/ensure-tables.js';
import { mysqlDdl } from '../sql/tables/mysql-ddl.js';
import { postgresDdl } from '../sql/tables/postgres-ddl.js';
import { sqliteFault } from '../sql/tables/sqlite-ddl.js';
import { tableError, type TableUser } from '../sql/tables/table-errors.js';
import { serverError, sqliteSays } from './transaction-errors.js';
import type { TransactionLock } from './transaction-lock.js';

// Nothing here creates a table. On MySQL, DDL would commit the caller's transaction. Elsewhere, the table would be
// invisible to others until the commit, and vanish with a rollback.

/** The tables that have passed {@link checkTables}, by pool. */
const checked = new WeakMap<object, Set<string>>();

/**
 * Rejects tables that cannot exclude callers: those with another engine than InnoDB, or with row-level security. It
 * checks once per pool and table.
 *
 * @param database the selected database, which can differ between the connections of a pool
 * @throws LockOptionsError naming the table and the fix
 */
export async function checkTables(lock: TransactionLock, database = ''): Promise<void> {
  const { settings, session } = lock;
  const { set, tables, mode, fencing } = settings;
  const isMysql = set.dialect === 'mysql';
  const names = [
    ...(mode === 'row' ? [tables.lock] : []),
    ...(fencing && isMysql ? [tables.fence] : []),
    ...(set.feature === 'once' ? [set.tables.lock] : []),
  ];
  for (const name of names) {
    const known = checked.get(session.origin) ?? new Set();
    const id = `${set.schema ?? database}.${name}`;
    if (known.has(id)) continue;
    const query = async (text: string) => [await lock.one(text)];
    if (await findObject(isMysql ? mysqlDdl : postgresDdl, query, settings, { kind: 'TABLE', name }))
      checked.set(session.origin, known.add(id));
  }
}

/** Explains an error that is due to a missing table, privilege or column. Returns `undefined` for any other. */
export function explainTableError(error: unknown, user: TableUser): LockOptionsError | undefined {
  const { state, errno } = serverError(error);
  const fault =
    user.set.dialect === 'sqlite'
      ? sqliteFault((text) => sqliteSays(error, text))
      : (postgresDdl.faults[String(state)] ?? mysqlDdl.faults[String(errno)]);
  return fault && tableError(user, fault, `cannot use its tables: ${detailOf(error)}`, error);
}
