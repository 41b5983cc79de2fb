import { LockOptionsError } from '../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';

/** A prepared statement, as far as the store uses one. */
export interface SqliteStatement {
  run(parameters: object): { changes: number | bigint };
  all(parameters: object): unknown[];
  get(parameters: object): unknown;
  /** better-sqlite3. */
  safeIntegers?(on: boolean): unknown;
  /** `node:sqlite`, like {@link setReturnArrays}. */
  setReadBigInts?(on: boolean): unknown;
  setReturnArrays?(on: boolean): unknown;
}

/** An open database, as far as the store uses one. */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): SqliteStatement;
  close(): unknown;
}

/**
 * What opens a database: the `Database` class of better-sqlite3 or the `DatabaseSync` class of `node:sqlite`, which agree
 * in everything that the store uses.
 */
export type SqliteDriver = new (filename: string, options?: { timeout?: number }) => SqliteDatabase;

/** The drivers that the store can load by itself. */
export const driverNames = ['better-sqlite3', 'node:sqlite'] as const;
export type SqliteDriverName = (typeof driverNames)[number];

const PLACE = 'sqliteStore';

const betterSqlite3 = optionalPackage('better-sqlite3', 'default', async (rethrow) => {
  try {
    return await import('better-sqlite3');
  } catch (error) {
    return rethrow(error);
  }
});

/** The one asked for, or better-sqlite3 where it is installed and else `node:sqlite`. @throws LockOptionsError when there is none */
export async function loadDriver(
  wanted: SqliteDriverName | SqliteDriver | undefined,
  library: OptionalPackage = betterSqlite3,
): Promise<SqliteDriver> {
  if (typeof wanted === 'function') return wanted;
  if (wanted === 'node:sqlite') {
    const driver = builtIn();
    if (driver) return driver;
    throw new LockOptionsError(
      `${PLACE}: driver is 'node:sqlite', which needs Node 22.13 or later; this is ${process.version}.`,
    );
  }
  const found = await findPackage(PLACE, library);
  if ('names' in found) return (found.names as { default: SqliteDriver }).default;
  const driver = wanted === undefined ? builtIn() : undefined;
  if (driver) return driver;
  if (found.isOutdated) throw found.failure;
  throw new LockOptionsError(
    `${PLACE}: no SQLite driver found: install better-sqlite3, or run Node 22.13 or later.`,
    found.failure,
  );
}

// Unlike import(), this raises no error where there is no such module, and bundlers leave it alone.
function builtIn(): SqliteDriver | undefined {
  const { getBuiltinModule } = process as { getBuiltinModule?: (name: string) => unknown };
  return (getBuiltinModule?.('node:sqlite') as { DatabaseSync: SqliteDriver } | undefined)?.DatabaseSync;
}
