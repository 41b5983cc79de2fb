import { LockContendedError } from '../core/errors/index.js';
import { hasMethod, isObject, optionError } from '../core/options/index.js';
import { PLACE, type OnceRecord } from './once.record.js';

/** A better-sqlite3 or `node:sqlite` connection in a transaction that was opened with `BEGIN IMMEDIATE`. */
export interface SqliteTransaction {
  prepare(sql: string): { run(...values: never[]): unknown; get(...values: never[]): unknown };
  exec(sql: string): unknown;
  /** Whether a transaction is open (better-sqlite3). */
  readonly inTransaction?: boolean;
  /** Whether a transaction is open (`node:sqlite`, from Node 22.16). */
  readonly isTransaction?: boolean;
}

export function isSqlite(tx: unknown): tx is SqliteTransaction {
  return isObject(tx) && hasMethod(tx, 'prepare') && hasMethod(tx, 'exec') && !hasMethod(tx, 'query');
}

const connectionIds = new WeakMap<SqliteTransaction, number>();
let nextConnectionId = 0;

/** Reserves the row of a key. The write locks the file until the transaction ends. */
export function sqliteRecord(
  tx: SqliteTransaction,
  { key, table, lifetime }: { key: string; table: string; lifetime: number },
): OnceRecord {
  if ((tx.inTransaction ?? tx.isTransaction) === false) {
    throw optionError(PLACE, 'tx is a connection of SQLite with no transaction open. Run BEGIN IMMEDIATE first');
  }
  const run = (sql: string, ...values: unknown[]): unknown => tx.prepare(sql).run(...(values as never[]));
  const start = performance.now();
  try {
    run(`INSERT INTO ${table} (key, result, expires_at) VALUES (?, '', 0) ON CONFLICT DO NOTHING`, key);
  } catch (error) {
    if (!/BUSY|locked/i.test(`${(error as { code?: string }).code} ${(error as Error).message}`)) throw error;
    throw new LockContendedError({ key, waited: performance.now() - start });
  }
  const sql = `SELECT result FROM ${table} WHERE key = ? AND result <> '' AND expires_at > ?`;
  const id = connectionIds.get(tx) ?? nextConnectionId++;
  connectionIds.set(tx, id);
  return {
    transaction: `sqlite:${id}`,
    table,
    read() {
      const row = tx.prepare(sql).get(...([key, Date.now()] as never[]));
      return Array.isArray(row) ? (row[0] as string) : (row as { result: string } | undefined)?.result;
    },
    write: (stored) =>
      run(`UPDATE ${table} SET result = ?, expires_at = ? WHERE key = ?`, stored, Date.now() + lifetime, key),
  };
}
