import { resolve } from 'node:path';
import {
  methodsMissing,
  optionError,
  readOptions,
  rules,
  show,
  type Duration,
  type Rule,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import { unwrapped, type PoolOwner } from '../sql/pool-owner.js';
import { lockTables, type LockTables } from '../sql/table-names.js';
import { driverNames, type SqliteDatabase, type SqliteDriver, type SqliteDriverName } from './sqlite.driver.js';

/** Which file to lock in (exactly one of `filename` and `database`), and how. */
export interface SqliteStoreOptions {
  /**
   * The database file, created when it is missing; its folder must exist. A relative path starts at the working directory.
   *
   * Best a file of its own on a local disk, not the application's database: a long transaction there would keep everybody
   * from locking, and SQLite's file locks do not work over a network. Within one process, open the file through one driver only: two copies
   * of SQLite in a process cancel each other's file locks on POSIX systems (see "How To Corrupt An SQLite Database File").
   */
  readonly filename?: string | undefined;
  /**
   * The application's own database, open: of better-sqlite3 or `node:sqlite`, or a DataSource of TypeORM or a database of
   * Drizzle that has one. The store opens its file once more, by the same driver, and leaves the connection alone.
   *
   * SQLite allows one writer for each file, so locks are unavailable during the application's write transactions. Use `filename` with a
   * separate file if those span an `await`.
   */
  readonly database?: SqliteDatabase | PoolOwner | undefined;
  /**
   * With a `filename`: `'better-sqlite3'`, `'node:sqlite'` (Node 22.13 or later), or either one's class when you load it yourself.
   * Default: better-sqlite3 where it is installed, else `node:sqlite`.
   */
  readonly driver?: SqliteDriverName | SqliteDriver;
  /** The lock table; its companions are called `<table>_waiter` and `<table>_fence`. Default `'distributed_lock'`. */
  readonly table?: string;
  /** Whether missing tables are created. When `false`, create them by what `sqliteSchema()` gives. Default `true`. */
  readonly createTable?: boolean;
  /**
   * How often the first in a queue looks whether the key has become free. On Linux and macOS it is woken by the file's
   * change, so that this is the safety net; with `journalMode: 'keep'` or elsewhere it is what a hand-off waits for. Default 20 ms.
   */
  readonly pollInterval?: Duration;
  /**
   * How long one operation tries to get past another connection's transaction before it counts as unavailable.
   * Trying never blocks the event loop. Default 1 s.
   */
  readonly commandTimeout?: Duration;
  /**
   * `'wal'` switches the file to write-ahead logging, which is a property of the file and stays. `'keep'` leaves the
   * file's mode alone: in a rollback mode a lock costs several disk flushes instead of none. Default `'wal'`.
   */
  readonly journalMode?: 'wal' | 'keep';
}

const SHAPE = {
  place: 'sqliteStore',
  example: "{ filename: '/var/lib/app/locks.db' }, or { database } with one that is open",
  either: ['database', 'filename'],
  onlyWithAddress: { driver: 'A database has its own' },
} as const;

// SQLite's URIs can ask for private databases and for no locking at all, and the drivers do not agree about them.
const plainPath = rules.check<string>(
  `a file's path, without a "file:" scheme and without blanks around it`,
  (value) => typeof value === 'string' && !/^file:|\0/i.test(value) && value.trim() === value,
);
const path: Rule<string> = (value, name, place) => {
  if (value !== '' && value !== ':memory:') return resolve(plainPath(value, name, place));
  throw optionError(
    place,
    `${name} is ${show(value)}, a database that no other process can see. ` +
      'Name a file, or use memoryStore() for the locks of one thread',
  );
};

const tables: Rule<LockTables> = (value, name, place) => {
  const names = lockTables(value, name, place);
  if (!/^sqlite_/i.test(names.lock)) return names;
  throw optionError(
    place,
    `${name} is ${show(value)}, but must be a name that does not begin with sqlite_, which SQLite keeps`,
  );
};

const openDatabase: Rule<SqliteDatabase> = (value, name, place) => {
  if (methodsMissing(value, ['prepare', 'exec']).length === 0) return value as SqliteDatabase;
  throw optionError(
    place,
    `${name} is not one of better-sqlite3 or node:sqlite, or what TypeORM or Drizzle make of one. Pass filename`,
  );
};

const RULES = {
  filename: rules.optional(path),
  database: rules.optional(unwrapped('filename', openDatabase)),
  driver: rules.optional(
    rules.check<SqliteDriverName | SqliteDriver>(
      `'better-sqlite3', 'node:sqlite', or the class of either`,
      (value) => typeof value === 'function' || driverNames.includes(value as SqliteDriverName),
    ),
  ),
  table: rules.withDefault('distributed_lock', tables),
  createTable: rules.withDefault(true, rules.bool),
  pollInterval: rules.durationOr(20, 1),
  commandTimeout: rules.durationOr(1_000, 1),
  journalMode: rules.withDefault('wal', rules.oneOf('wal', 'keep')),
} satisfies RulesFor<SqliteStoreOptions>;

export interface SqliteSettings extends Omit<Values<typeof RULES>, 'filename' | 'database' | 'table'> {
  readonly filename: string;
  readonly tables: LockTables;
}

/** @throws LockOptionsError */
export function readSqliteOptions(given: SqliteStoreOptions, place: string = SHAPE.place): SqliteSettings {
  const { database, filename = '', driver, table, ...settings } = readOptions({ ...SHAPE, place }, RULES, given);
  const source = database === undefined ? { filename, driver } : sourceOf(database);
  return { ...settings, ...source, tables: table };
}

/** The file of an open database, and the class that opened it: a second copy of SQLite in the process would undo the file's locks. */
function sourceOf(database: SqliteDatabase): { filename: string; driver: SqliteDriver } {
  const filename = fileOf(database);
  if (filename !== '')
    return { filename: path(filename, 'filename', SHAPE.place), driver: database.constructor as SqliteDriver };
  throw optionError(
    SHAPE.place,
    'database is in memory, where no other process can see it. Name a file, or use memoryStore()',
  );
}

function fileOf(database: SqliteDatabase): string {
  try {
    const rows = database.prepare('PRAGMA database_list').all({}) as Readonly<Record<string, unknown>>[];
    // Rows may come as objects or as arrays: number, name, file.
    const [, , file] = rows.map((row) => Object.values(row)).find(([, name]) => name === 'main') ?? [];
    return typeof file === 'string' ? file : '';
  } catch (cause) {
    throw optionError(SHAPE.place, `database cannot say which file it is: ${(cause as Error).message}`, cause);
  }
}
