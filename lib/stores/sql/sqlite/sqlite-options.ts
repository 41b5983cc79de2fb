import { resolve } from 'node:path';
import {
  optionError,
  readOptions,
  rules,
  type Duration,
  type Rule,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { poolSource, type PoolOwner, type PoolSource } from '../../../sql-access/executor.js';
import { isSqliteDatabase } from '../../../sql-access/libraries/sqlite.js';
import { DEFAULT_TABLES, lockTables, type LockTables } from '../../../sql-access/table-names.js';
import { show } from '../../../utils/show.js';
import { DATA_LOSS_RULES, type DataLossOptions } from '../../common/data-loss.js';
import { DRIVER_NAMES, type SqliteDatabase, type SqliteDriver, type SqliteDriverName } from './sqlite-driver.js';

/** The options of `sqliteStore()`. Set exactly one of `filename` and `database`. */
export interface SqliteStoreOptions extends DataLossOptions {
  /**
   * The path of the database file, which is created if it is missing. Its directory must exist. Prefer a dedicated file
   * on a local disk, and within one process, open it through only one driver.
   */
  readonly filename?: string | undefined;
  /**
   * The application's open database: a better-sqlite3 or `node:sqlite` connection, or an object of TypeORM, Drizzle,
   * Knex or MikroORM 6 on better-sqlite3. The store opens its own connection to the same file with the same driver.
   *
   * Locks are unavailable during the application's write transactions, so if those span an `await`, use `filename` with
   * a separate file. Do the same with Prisma, MikroORM 7 or the package `sqlite3`.
   */
  readonly database?: SqliteDatabase | PoolOwner | undefined;
  /**
   * The driver for `filename`: `'better-sqlite3'` (12 or later), `'node:sqlite'`, or the database class of either. The
   * default is better-sqlite3 if it is installed, and otherwise `node:sqlite`.
   */
  readonly driver?: SqliteDriverName | SqliteDriver | undefined;
  /**
   * The name of the lock table. Related tables are named `<table>_waiter`, `<table>_fence` and `<table>_clock`.
   *
   * @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * Whether to create missing tables. If `false`, run `sqliteSchema()` in a migration. A running store recreates a
   * deleted table or file only if this is `true`, and then only with `allowDataLoss`, or if `NODE_ENV` is `development`
   * or `test`.
   *
   * @default true
   */
  readonly createTable?: boolean | undefined;
  /**
   * The interval at which the first waiter polls. In a long wait, it grows to 500 ms. On Linux and macOS, changes to
   * the write-ahead log wake waiters sooner, unless the file is not in WAL mode.
   *
   * @default '20ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * How long an operation retries while another connection has the database locked.
   *
   * @default '1s'
   */
  readonly commandTimeout?: Duration | undefined;
  /**
   * The journal mode. `'wal'` switches the file to write-ahead logging, which persists in the file. `'keep'` leaves the
   * mode unchanged; with a rollback journal, each lock costs several disk flushes.
   *
   * @default 'wal'
   */
  readonly journalMode?: 'wal' | 'keep' | undefined;
}

const SHAPE = {
  callSite: 'sqliteStore',
  example: "{ filename: '/var/lib/app/locks.db' }, or { database } with one that is open",
  either: ['database', 'filename'],
  onlyWithAddress: { driver: 'A database has its own' },
} as const;

const plainPath = rules.check<string>(
  "a file's path, without blanks around it",
  (value) => typeof value === 'string' && !value.includes('\0') && value.trim() === value,
);
// A URI can select a private database or disable locking. One driver follows it, and another takes it for a name.
const URL_LIKE = /^(file|sqlite3?|jdbc):|^[\w+.-]{2,}:\/\/|\?[\w-]+=/i;
const path: Rule<string> = (value, name, callSite) => {
  if (typeof value === 'string' && URL_LIKE.test(value)) {
    throw optionError(
      callSite,
      `${name} has a scheme such as "file:", or parameters after a '?'. Pass only the path of the file. ` +
        'If processes already use a file with this literal name, first stop them all, and rename it with its -wal and -shm files',
    );
  }
  if (value !== '' && value !== ':memory:') return resolve(plainPath(value, name, callSite));
  throw optionError(
    callSite,
    `${name} is ${show(value)}, a database that no other process can see. ` +
      'Name a file, or use memoryStore() for the locks of one thread',
  );
};

const tables: Rule<LockTables> = (value, name, callSite) => {
  const names = lockTables(value, name, callSite);
  if (!/^sqlite_/i.test(names.lock)) return names;
  throw optionError(
    callSite,
    `${name} is ${show(value)}, but must be a name that does not begin with sqlite_, which SQLite reserves`,
  );
};

const openDatabase: Rule<SqliteDatabase> = (value, name, callSite) => {
  if (isSqliteDatabase(value)) return value as unknown as SqliteDatabase;
  throw optionError(
    callSite,
    `${name} is not a database of better-sqlite3 or node:sqlite, or of an ORM on better-sqlite3. Pass filename, with a file of its own`,
  );
};

const RULES = {
  filename: rules.optional(path),
  database: rules.optional(poolSource('sqlite', openDatabase, 'filename, with a file of its own')),
  driver: rules.optional(
    rules.check<SqliteDriverName | SqliteDriver>(
      `'better-sqlite3', 'node:sqlite', or the class of either`,
      (value) => typeof value === 'function' || DRIVER_NAMES.includes(value as SqliteDriverName),
    ),
  ),
  table: rules.withDefault(DEFAULT_TABLES.locks, tables),
  createTable: rules.withDefault(true, rules.bool),
  pollInterval: rules.durationOr(20, 1),
  commandTimeout: rules.durationOr(1_000, 1),
  journalMode: rules.withDefault('wal', rules.oneOf('wal', 'keep')),
  ...DATA_LOSS_RULES,
} satisfies RulesFor<SqliteStoreOptions>;

export interface SqliteSettings extends Omit<Values<typeof RULES>, 'filename' | 'database' | 'table'> {
  readonly filename: string;
  readonly tables: LockTables;
}

export const describeTable = ({ filename, tables }: SqliteSettings): string => `${filename}, table "${tables.lock}"`;

export function readSqliteOptions(given: SqliteStoreOptions, callSite: string = SHAPE.callSite): SqliteSettings {
  const { database, filename = '', driver, table, ...settings } = readOptions({ ...SHAPE, callSite }, RULES, given);
  const source = database === undefined ? { filename, driver } : sourceOf(database);
  return { ...settings, ...source, tables: table };
}

/** Reuses the open database's driver, because a second copy of SQLite in the process would cancel its file locks. */
function sourceOf({ pool, settings }: PoolSource<SqliteDatabase>): { filename: string; driver: SqliteDriver } {
  const { filename, driver } = pool ? { filename: fileOf(pool), driver: pool.constructor } : { ...settings };
  if (filename !== '' && filename !== ':memory:')
    return { filename: path(filename, 'filename', SHAPE.callSite), driver: driver as SqliteDriver };
  throw optionError(
    SHAPE.callSite,
    'database is in memory, where no other process can see it. Name a file, or use memoryStore()',
  );
}

function fileOf(database: SqliteDatabase): string {
  try {
    const rows = database.prepare('PRAGMA database_list').all({}) as Readonly<Record<string, unknown>>[];
    // Rows may be objects or arrays, with the columns seq, name and file.
    const [, , file] = rows.map((row) => Object.values(row)).find(([, name]) => name === 'main') ?? [];
    return typeof file === 'string' ? file : '';
  } catch (cause) {
    throw optionError(
      SHAPE.callSite,
      `the file name of database could not be read: ${(cause as Error).message}`,
      cause,
    );
  }
}
