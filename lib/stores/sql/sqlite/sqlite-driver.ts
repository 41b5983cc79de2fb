import { LockOptionsError } from '../../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';

/** The members of a prepared statement that the store uses. */
export interface SqliteStatement {
  run(parameters: object): { changes: number | bigint };
  all(parameters: object): unknown[];
  get(parameters: object): unknown;
  /** Only in better-sqlite3. */
  safeIntegers?(on: boolean): unknown;
  /** Only in `node:sqlite`. */
  setReadBigInts?(on: boolean): unknown;
  /** Only in `node:sqlite`. */
  setReturnArrays?(on: boolean): unknown;
}

/** The members of an open database that the store uses. */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): SqliteStatement;
  close(): unknown;
}

/** A database constructor: the `Database` class of better-sqlite3, or the `DatabaseSync` class of `node:sqlite`. */
export type SqliteDriver = new (filename: string, options?: { timeout?: number }) => SqliteDatabase;

export const DRIVER_NAMES = ['better-sqlite3', 'node:sqlite'] as const;
export type SqliteDriverName = (typeof DRIVER_NAMES)[number];

const CALL_SITE = 'sqliteStore';

const betterSqlite3 = optionalPackage('better-sqlite3', 'default', async (rethrow) => {
  try {
    return await import('better-sqlite3');
  } catch (error) {
    return rethrow(error);
  }
});

export async function loadDriver(
  wanted: SqliteDriverName | SqliteDriver | undefined,
  library: OptionalPackage = betterSqlite3,
): Promise<SqliteDriver> {
  if (typeof wanted === 'function') return wanted;
  if (wanted === 'node:sqlite') return builtIn();
  const advice = "driver is 'better-sqlite3', so install better-sqlite3, or leave out driver to use node:sqlite.";
  const found = await findPackage(CALL_SITE, [library], advice);
  if (!(found instanceof LockOptionsError)) return (found.names as { default: SqliteDriver }).default;
  if (wanted === undefined) return builtIn();
  throw found;
}

export function closeQuietly(database: SqliteDatabase | undefined): void {
  try {
    database?.close();
  } catch {
    // The connection is discarded either way.
  }
}

// Unlike import(), getBuiltinModule() does not throw in a runtime that lacks the module, and bundlers ignore it.
function builtIn(): SqliteDriver {
  const sqlite = process.getBuiltinModule('node:sqlite') as { DatabaseSync: SqliteDriver } | undefined;
  if (sqlite) return sqlite.DatabaseSync;
  throw new LockOptionsError(
    `${CALL_SITE}: this runtime has no node:sqlite. Install better-sqlite3, and use that driver.`,
  );
}
