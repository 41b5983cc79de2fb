/**
 * Everything that the package knows about SQL libraries: one function for each. The libraries are not dependencies, so
 * their objects are recognized and typed by shape.
 */
import { isIP } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import { LockOptionsError } from '../core/errors/index.js';
import { hasMethod, isObject, methodsMissing } from '../core/options/index.js';
import { MYSQL_PLAIN, PG_PLAIN } from './results.js';

/** The SQL dialect of a database. `'mysql'` includes MariaDB. */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite';

/**
 * Connects `lockInTransaction()`, `onceInTransaction()` and `fencedRow()` to a library that is not supported directly.
 * Both methods must use the primary server, and let the driver's errors pass. Placeholders are `$1`, `$2`, … on
 * PostgreSQL, and `?` otherwise. A string among the values must reach the server unchanged, even for a JSON column.
 * Create one adapter for each transaction.
 *
 * Statements must run in the order of the calls of both methods, even if an earlier one is still in flight or fails.
 * On MySQL, several that depend on each other are sent without waiting for a reply.
 */
export interface SqlAdapter {
  /** The dialect of the statements. */
  readonly dialect: SqlDialect;
  /** Runs a statement that returns rows, and returns them as objects. */
  query(sql: string, values: unknown[]): PromiseLike<readonly unknown[]> | readonly unknown[];
  /**
   * Runs a statement without rows, and returns the number of affected rows. On MySQL, it must not prepare one that has
   * no values.
   */
  execute(sql: string, values: unknown[]): PromiseLike<number | bigint> | number | bigint;
}

type Having<Method extends string> = Method extends unknown ? Record<Method, (...args: never[]) => unknown> : never;

/**
 * A pool, connection or transaction of pg, mysql2, better-sqlite3, `node:sqlite`, TypeORM, Prisma 7, Drizzle, Knex,
 * Kysely, MikroORM or Sequelize, or an {@link SqlAdapter}.
 */
export type SqlClient =
  | SqlAdapter
  | Having<
      'query' | 'execute' | 'prepare' | '$queryRawUnsafe' | 'all' | 'raw' | 'executeQuery' | 'getDriver' | 'afterCommit'
    >
  | { readonly em: object };

/**
 * An initialized TypeORM `DataSource`, a Drizzle database, a Knex instance, a `MikroORM` or its `EntityManager`, or a
 * `Sequelize`. A store connects with the same settings.
 */
export type PoolOwner =
  Having<'createQueryRunner' | '$with' | 'raw' | 'getDriver' | 'getDialect'> | { readonly em: object };

/** The rest of a sentence that begins with the name of a client: why it cannot be used, and what to pass instead. */
type UnusableReason = string;

export interface Transaction {
  /** Identifies the connection: the same for every wrapper around it, as far as that is known. */
  readonly connection: object;
  /** An object shared by all connections of the pool, if known. It is the cache key for facts about the server. */
  readonly origin: object;
  /** Whether the library reports the transaction as open. Otherwise, only the server knows. */
  readonly isKnownOpen: boolean;
}

/** How a library connects: through a driver's `pool`, or with `settings` of its own. */
export interface Connections {
  /** A pool of pg or mysql2, or an SQLite database. */
  readonly pool?: unknown;
  /** The options of pg or mysql2; for SQLite, `filename` and `driver`. */
  readonly settings?: Settings;
  /** With `settings`: prepares a new connection of the driver, as the library does with its own. */
  readonly onConnect?: ((connection: unknown) => Promise<void>) | undefined;
}

type Settings = Readonly<Record<string, unknown>>;

interface Statement {
  readonly sql: string;
  readonly values: unknown[];
  /** Whether to override the type parsers of the driver. */
  readonly plain: boolean;
}

/** An object of a supported library. */
export interface Client {
  /** For messages: `a Knex instance`. */
  readonly name: string;
  /** The library's name for the kind of database. */
  readonly database: unknown;
  readonly schema?: string | undefined;
  /** `'native'` is that of the dialect. */
  readonly placeholders: 'native' | '?' | '$1';
  /** Returns the rows. */
  query(statement: Statement): unknown;
  /** Returns the number of affected rows, at least on MySQL. */
  execute(statement: Statement): unknown;
  transaction(): Transaction | UnusableReason;
  /** Absent for a driver's own objects. @param instead the alternative that a refusal suggests */
  readonly connections?: (instead: string) => Connections | UnusableReason;
}

/** The libraries that are refused if a private member is missing. docs/reference/private-apis.md lists the members. */
const TESTED_VERSIONS = { Prisma: '7', Drizzle: '0.45', Knex: '3', Sequelize: '6' };

// Drivers come last, because ORMs have methods of the same names.
const LIBRARIES = [
  typeorm,
  prisma,
  refusePrisma8,
  drizzle,
  knex,
  kysely,
  mikroOrm,
  sequelize,
  adapter,
  mysql2,
  pg,
  sqlite,
];

/**
 * Returns `undefined` for a value that belongs to no supported library.
 *
 * @throws LockOptionsError if it belongs to Prisma 8, or lacks a private member that the package needs
 */
export function recognize(value: unknown): Client | undefined {
  for (const library of LIBRARIES) {
    const client = library(value);
    if (client) return client;
  }
  return undefined;
}

const notATransaction = (instead: string): UnusableReason =>
  `, which runs each statement on any connection. Pass ${instead}`;
const hasEnded = (instead: string): UnusableReason => ` that has ended already. Pass ${instead}`;
const callbackOf = (parameter: string, call: string): string =>
  `the ${parameter} that ${call}(async (${parameter}) => …) passes to its callback`;
const hidesSettings = (instead: string): UnusableReason =>
  `, which does not reveal its connection settings. Pass ${instead}`;
const computesSettings = (where: string, instead: string): UnusableReason =>
  ` whose connection settings depend on ${where}, so that the store cannot copy them. Pass ${instead}`;

/** The last sentence of each error that a mocked client can cause. */
export const MOCK_ADVICE =
  'If this is a mock, see "Database clients" in docs/guides/testing.md of nestjs-distributed-lock';

function unknownVersion(library: keyof typeof TESTED_VERSIONS): LockOptionsError {
  return new LockOptionsError(
    `This version of ${library} lacks a private member that the package needs. Use ${library} ${TESTED_VERSIONS[library]}, with which it is tested. ` +
      `Or pass an adapter { dialect, query, execute } instead, and connection settings to a store. ${MOCK_ADVICE}.`,
  );
}

function has<T>(value: unknown, ...methods: (keyof T & string)[]): value is T {
  return methodsMissing(value, methods).length === 0;
}

function adapter(db: unknown): Client | undefined {
  if (!has<SqlAdapter>(db, 'query', 'execute') || typeof db.dialect !== 'string') return undefined;
  return {
    name: 'an adapter',
    database: db.dialect,
    placeholders: 'native',
    query: ({ sql, values }) => db.query(sql, values),
    execute: ({ sql, values }) => db.execute(sql, values),
    transaction: () => ({ connection: db, origin: db, isKnownOpen: false }),
  };
}

// Drivers

interface Pg {
  query(config: object): Promise<{ rows: unknown; rowCount: unknown }>;
  connect(): unknown;
}

function pg(db: unknown): Client | undefined {
  if (!has<Pg>(db, 'query', 'connect')) return undefined;
  // Any object with query() and connect() that is not a Client counts as a Pool, even a mocked TypeORM QueryRunner.
  const isClient = 'connectionParameters' in db;
  const run = ({ sql, values, plain }: Statement) => db.query({ ...(plain && PG_PLAIN), text: sql, values });
  return {
    name: isClient ? 'a Client of pg' : 'a Pool of pg',
    database: 'postgres',
    placeholders: 'native',
    query: async (statement) => (await run(statement)).rows,
    execute: async (statement) => (await run(statement)).rowCount,
    transaction: () =>
      isClient
        ? { connection: db, origin: db, isKnownOpen: false }
        : notATransaction(`a client from pool.connect() after its BEGIN. ${MOCK_ADVICE}`),
  };
}

type Mysql2Call = (options: object, done: (error: unknown, result: unknown) => void) => void;

interface Mysql2 {
  readonly query: Mysql2Call;
  readonly execute: Mysql2Call;
  /** Each connection of a pool has its own copy, except in older versions. */
  readonly config?: unknown;
  /** The promise API wraps the callback API. */
  readonly connection?: unknown;
  readonly pool?: unknown;
}

function mysql2(db: unknown): Client | undefined {
  if (!has<Mysql2>(db, 'query', 'execute')) return undefined;
  const core = [db.connection, db.pool].find((inner) => has<Mysql2>(inner, 'query', 'execute')) ?? db;
  const { config } = core;
  if (!isObject(config)) return undefined;
  const isPool = hasMethod(core, 'getConnection');
  const run = ({ sql, values, plain }: Statement): Promise<unknown> => {
    const options = { ...(plain ? MYSQL_PLAIN : { rowsAsArray: false, nestTables: false }), sql };
    // MySQL cannot prepare SAVEPOINT.
    if (values.length === 0) return promisify(core.query).call(core, options);
    return promisify(core.execute).call(core, { ...options, values });
  };
  return {
    name: isPool ? 'a Pool of mysql2' : 'a connection of mysql2',
    database: 'mysql',
    placeholders: 'native',
    query: run,
    execute: async (statement) => affectedRows(await run(statement)),
    transaction: () =>
      isPool
        ? notATransaction('a connection from pool.getConnection() after its beginTransaction()')
        : { connection: core, origin: config, isKnownOpen: false },
  };
}

interface Sqlite {
  prepare(sql: string): {
    all(...values: unknown[]): unknown;
    run(...values: unknown[]): { changes: unknown };
    /** `node:sqlite` can be configured to return arrays. */
    setReturnArrays?(on: boolean): unknown;
  };
  exec(): unknown;
  /** better-sqlite3. */
  readonly inTransaction?: boolean;
  /** `node:sqlite`, from Node 22.16. */
  readonly isTransaction?: boolean;
}

/** Whether `db` has the interface of better-sqlite3 and `node:sqlite`. */
export function isSqliteDatabase(db: unknown): db is Sqlite {
  // The packages sqlite3 and sql.js have both methods too, but their statements work differently.
  return has<Sqlite>(db, 'prepare', 'exec') && !hasMethod(db, 'parallelize') && !hasMethod(db, 'getRowsModified');
}

function sqlite(db: unknown): Client | undefined {
  if (!isSqliteDatabase(db)) return undefined;
  return {
    name: 'a connection of SQLite',
    database: 'sqlite',
    placeholders: 'native',
    query({ sql, values }) {
      const prepared = db.prepare(sql);
      prepared.setReturnArrays?.(false);
      return prepared.all(...values);
    },
    execute: ({ sql, values }) => db.prepare(sql).run(...values).changes,
    transaction() {
      const reported = db.inTransaction ?? db.isTransaction;
      if (reported === false) return ' with no transaction open. Run BEGIN IMMEDIATE first';
      return { connection: db, origin: db, isKnownOpen: reported === true };
    },
  };
}

/**
 * Reads the rows from a result that a library passes on from its driver: `{ rows }`, mysql2's `[rows, fields]`, or the
 * rows.
 */
function driverRows(result: unknown): unknown {
  if (!Array.isArray(result)) return (Object(result) as { rows?: unknown }).rows;
  return Array.isArray(result[0]) ? result[0] : result;
}

/** Reads the count from a result of mysql2: `[header, fields]`, or the header. */
function affectedRows(result: unknown): unknown {
  return (Object(Array.isArray(result) ? result[0] : result) as { affectedRows?: unknown }).affectedRows;
}

// TypeORM

interface DataSource {
  readonly options: { readonly type: string; readonly schema?: string };
  readonly isInitialized: boolean;
  /** The pool of PostgreSQL, the pool of MySQL, and the SQLite database. */
  readonly driver: Partial<Record<'master' | 'pool' | 'databaseConnection', unknown>>;
  createQueryRunner(mode: 'master'): QueryRunner;
}

interface QueryRunner {
  readonly isReleased: boolean;
  readonly isTransactionActive: boolean;
  query(sql: string, values: unknown[], structured: true): Promise<{ records: unknown; affected: unknown }>;
  release(): Promise<void>;
}

interface EntityManager {
  /** Called `connection` before TypeORM 1. */
  readonly dataSource?: DataSource;
  readonly connection: DataSource;
  readonly queryRunner?: QueryRunner;
}

const MANAGER_BRANDS = ['EntityManager', 'SqljsEntityManager', 'MongoEntityManager'];

/** Uses TypeORM's brand, because other libraries have the same methods. */
function isEntityManager(value: unknown): value is EntityManager {
  return MANAGER_BRANDS.some((brand) => (Object(value) as Settings)['@instanceof'] === Symbol.for(brand));
}

function typeorm(db: unknown): Client | undefined {
  // A DataSource and a QueryRunner each have a manager. Libraries that propagate transactions make `dataSource.manager`
  // return the manager of the current transaction.
  const manager = [db, (Object(db) as { manager?: unknown }).manager].find(isEntityManager);
  if (manager === undefined) return undefined;
  const source = manager.dataSource ?? manager.connection;
  const bound = manager.queryRunner;
  const name = db === source ? 'a DataSource' : db === bound ? 'a QueryRunner' : 'an EntityManager';
  // Only a QueryRunner returns the same result for every driver.
  const run = async ({ sql, values }: Statement): ReturnType<QueryRunner['query']> => {
    const runner = bound ?? source.createQueryRunner('master');
    try {
      return await runner.query(sql, values, true);
    } finally {
      if (runner !== bound) await runner.release();
    }
  };
  return {
    name: `${name} of TypeORM`,
    database: source.options.type,
    schema: source.options.schema,
    placeholders: 'native',
    query: async (statement) => (await run(statement)).records,
    execute: async (statement) => (await run(statement)).affected,
    transaction() {
      const instead = `${callbackOf('manager', 'dataSource.transaction')}, or a QueryRunner after startTransaction()`;
      if (bound === undefined) return notATransaction(instead);
      if (bound.isReleased) return ` that is released: its transaction has ended already. Pass ${instead}`;
      if (!bound.isTransactionActive) return ` with no transaction open. Pass ${instead}`;
      return { connection: bound, origin: source, isKnownOpen: true };
    },
    connections(instead) {
      if (source.options.type === 'sqlite') return OTHER_SQLITE;
      if (!source.isInitialized) {
        return ' that is not initialized. Await its initialize() first; in Nest, inject it into the useFactory of LockModule.forRootAsync()';
      }
      const { driver } = source;
      const pool = driver.databaseConnection ?? driver.pool ?? driver.master;
      return pool ? { pool } : ` without a single pool. Pass ${instead}`;
    },
  };
}

// Prisma

interface Prisma {
  $queryRawUnsafe(sql: string, ...values: unknown[]): unknown;
  $executeRawUnsafe(sql: string, ...values: unknown[]): unknown;
  /** Private, as is the next: a client has no public member that names its database or its schema. */
  readonly _activeProvider?: unknown;
  readonly _engineConfig?: { readonly adapter?: { readonly options?: { readonly schema?: string } } };
}

function prisma(db: unknown): Client | undefined {
  if (!has<Prisma>(db, '$queryRawUnsafe', '$executeRawUnsafe')) return undefined;
  if (db._activeProvider === undefined) throw unknownVersion('Prisma');
  const isTransaction = !hasMethod(db, '$connect');
  const run = async (method: '$queryRawUnsafe' | '$executeRawUnsafe', { sql, values }: Statement) => {
    // Prisma batches the statements that a transaction sends in one tick, and drops those after one that fails.
    if (isTransaction) await setImmediate();
    return db[method](sql, ...values);
  };
  return {
    name: 'a Prisma client',
    database: db._activeProvider,
    schema: db._engineConfig?.adapter?.options?.schema,
    placeholders: 'native',
    query: (statement) => run('$queryRawUnsafe', statement),
    execute: (statement) => run('$executeRawUnsafe', statement),
    transaction: () =>
      isTransaction
        ? { connection: db, origin: db._engineConfig ?? db, isKnownOpen: true }
        : notATransaction(callbackOf('tx', 'prisma.$transaction')),
    connections: (instead) =>
      hidesSettings(
        db._activeProvider === 'postgresql'
          ? `the pool of its adapter, as in new PrismaPg(pool), or ${instead}`
          : instead,
      ),
  };
}

/** Its client has `query()` and `connect()`, and would otherwise be taken for a pool of pg. */
function refusePrisma8(db: unknown): undefined {
  if (!hasMethod(db, 'toSql') || !hasMethod((db as { raw?: unknown }).raw, 'sql')) return undefined;
  throw new LockOptionsError(
    'A client or transaction of Prisma 8 cannot be passed directly. Give a store the URL of the database, ' +
      'lockInTransaction() and onceInTransaction() an adapter, and fencedRow() a pool of pg, outside any transaction. ' +
      'See "Prisma" in docs/guides/sql-libraries.md of nestjs-distributed-lock.',
  );
}

// Drizzle

/** Reads the brand of Drizzle's classes. */
const entityKindOf = (value: object | undefined): string | undefined =>
  Reflect.get(value?.constructor ?? {}, Symbol.for('drizzle:entityKind')) as string | undefined;

const DRIZZLE_DATABASES: Partial<Record<string, SqlDialect>> = {
  PgDialect: 'postgres',
  MySqlDialect: 'mysql',
  SQLiteSyncDialect: 'sqlite',
  SQLiteAsyncDialect: 'sqlite',
};

interface Drizzle extends Record<'execute' | 'all' | 'run' | 'transaction', (query: object) => unknown> {
  readonly dialect?: object;
  readonly $client?: unknown;
  /** Set by `withReplicas()`. */
  readonly $primary?: unknown;
}

function drizzle(db: unknown): Client | undefined {
  if (!has<Drizzle>(db, 'transaction')) return undefined;
  if (db.$primary) return drizzle(db.$primary);
  const { dialect } = db;
  const kind = entityKindOf(dialect);
  if (dialect === undefined || kind === undefined) {
    if (entityKindOf(db) === undefined) return undefined;
    throw unknownVersion('Drizzle');
  }
  const database = DRIZZLE_DATABASES[kind] ?? kind;
  const isTransaction = hasMethod(db, 'rollback');
  // An SQLWrapper whose statement is already compiled. Drizzle's `sql` template would need the package to be loaded.
  const wrapped = ({ sql, values }: Statement) => ({ getSQL: () => ({ toQuery: () => ({ sql, params: values }) }) });
  return {
    name: isTransaction ? 'a Drizzle transaction' : 'a Drizzle database',
    database,
    placeholders: 'native',
    query: async (statement) => driverRows(await db[database === 'sqlite' ? 'all' : 'execute'](wrapped(statement))),
    execute: async (statement) => affectedRows(await db[database === 'sqlite' ? 'run' : 'execute'](wrapped(statement))),
    transaction() {
      if (kind === 'SQLiteSyncDialect') {
        if (isTransaction)
          return " that is synchronous, and ends at the first await. Run db.run('BEGIN IMMEDIATE'), and pass db";
        return sqlite(db.$client)?.transaction() ?? { connection: db, origin: dialect, isKnownOpen: false };
      }
      if (!isTransaction) return notATransaction(callbackOf('tx', 'db.transaction'));
      return { connection: db, origin: dialect, isKnownOpen: true };
    },
    connections: (instead) =>
      recognize(db.$client) ? { pool: db.$client } : ` on a driver that the store does not use. Pass ${instead}`,
  };
}

// Knex

interface Knex {
  raw(sql: string, values: unknown[]): PromiseLike<unknown>;
  queryBuilder(): unknown;
  readonly isTransaction?: boolean;
  isCompleted?(): boolean;
  readonly client: {
    readonly dialect: string;
    readonly driverName: string;
    readonly driver: unknown;
    /** Shared by the instance and its transactions. */
    readonly config: {
      readonly connection?: unknown;
      readonly connectionPool?: unknown;
      readonly searchPath?: string | readonly string[];
      readonly pool?: { readonly afterCreate?: (connection: unknown, done: (error: unknown) => void) => void };
    };
  };
}

function knex(db: unknown): Client | undefined {
  if (!has<Knex>(db, 'raw', 'queryBuilder')) return undefined;
  const { client } = db;
  if (!isObject(client) || !isObject(client.config)) throw unknownVersion('Knex');
  return {
    name: db.isTransaction ? 'a Knex transaction' : 'a Knex instance',
    database: client.dialect,
    placeholders: '?',
    query: async ({ sql, values }) => driverRows(await db.raw(sql, values)),
    execute: async ({ sql, values }) => affectedRows(await db.raw(sql, values)),
    transaction() {
      const instead = callbackOf('trx', 'knex.transaction');
      if (!db.isTransaction) return notATransaction(instead);
      if (db.isCompleted?.()) return hasEnded(instead);
      return { connection: db, origin: client.config, isKnownOpen: true };
    },
    connections: (instead) => knexConnections(client, instead),
  };
}

function knexConnections(
  { config, dialect, driverName, driver }: Knex['client'],
  instead: string,
): Connections | UnusableReason {
  const { connection, connectionPool, searchPath = [], pool: { afterCreate } = {} } = config;
  if (connectionPool) return { pool: connectionPool };
  if (typeof connection === 'function') return computesSettings('a function', instead);
  if (!isObject(connection)) return ` without connection settings. Pass ${instead}`;
  if (dialect === 'sqlite3') {
    return driverName === 'better-sqlite3' ? { settings: { filename: connection['filename'], driver } } : OTHER_SQLITE;
  }
  const schemas = dialect === 'postgresql' ? [searchPath].flat().map((name) => `"${name.replaceAll('"', '""')}"`) : [];
  const onConnect = async (opened: unknown): Promise<void> => {
    if (schemas.length > 0) await (opened as Pg).query({ text: `SET search_path TO ${schemas.join(', ')}` });
    if (afterCreate) await promisify(afterCreate)(opened);
  };
  return {
    settings:
      dialect === 'postgresql' || driverName === 'mysql2' ? copyOf(connection) : forMysql2(connection, driverName),
    onConnect: schemas.length > 0 || afterCreate ? onConnect : undefined,
  };
}

/** Two copies of SQLite in one process cancel each other's locks on a file. */
const OTHER_SQLITE: UnusableReason =
  ' on an SQLite driver that the store does not use. Pass filename, with a file of its own';

/** Keeps the settings that another MySQL driver has in common with mysql2, which warns about unknown ones. */
function forMysql2(settings: Settings, driver: string): Settings {
  const common = pick(settings, ['host', 'port', 'socketPath', 'user', 'password', 'database', 'ssl', 'stream']);
  const ssl = common['ssl'] === true ? {} : common['ssl'];
  if (!isObject(ssl)) return common;
  // Anyone can get a certificate from a public authority, so only its host name identifies the server. mariadb checks
  // that by default, and mysql2 only on request. With a `ca`, mariadb accepts other names from MariaDB 11.4 on.
  const isDefaultCheck = !ssl['ca'] && !ssl['servername'] && !ssl['checkServerIdentity'];
  // mysql2 would compare an IP address as `localhost`.
  const verifyIdentity = driver === 'mariadb' && isDefaultCheck && !isIP(String(common['host']));
  return { ...common, ssl: { verifyIdentity, ...copyOf(ssl) } };
}

/** Copies connection settings, including a password that pg or Knex has made non-enumerable. */
export function copyOf(settings: Settings): Settings {
  return pick(settings, Object.getOwnPropertyNames(settings));
}

function pick(settings: Settings, names: readonly string[]): Settings {
  return Object.fromEntries(names.filter((name) => settings[name] !== undefined).map((name) => [name, settings[name]]));
}

// Kysely

/** What each dialect makes of the same query. Kysely has no public member that names its database. */
const KYSELY_DATABASES: Partial<Record<string, SqlDialect>> = {
  'delete from "t" where "c" = $1': 'postgres',
  'delete from `t` where `c` = ?': 'mysql',
  'delete from "t" where "c" = ?': 'sqlite',
};

interface Kysely {
  executeQuery(query: object): Promise<{ rows: unknown; numAffectedRows: unknown }>;
  withoutPlugins(): Kysely;
  selectFrom(table: string): { selectAll(): { compile(): { sql: string } } };
  deleteFrom(table: string): { where(column: string, operator: '=', value: number): { compile(): { sql: string } } };
  /** Internal. Its adapter is shared by the instance and its transactions. */
  getExecutor?(): { readonly adapter?: object };
  readonly isTransaction: boolean;
  /** Only a ControlledTransaction has these. Other ended transactions fail at the first statement. */
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

function kysely(db: unknown): Client | undefined {
  if (!has<Kysely>(db, 'executeQuery', 'withoutPlugins')) return undefined;
  // Plugins could rename the columns of a result.
  const bare = db.withoutPlugins();
  const sample = bare.deleteFrom('t').where('c', '=', 1).compile().sql;
  // The argument is what `CompiledQuery.raw()` returns.
  const run = ({ sql, values }: Statement) =>
    bare.executeQuery({
      sql,
      parameters: values,
      query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
      queryId: { queryId: 'nestjs-distributed-lock' },
    });
  return {
    name: db.isTransaction ? 'a Kysely transaction' : 'a Kysely instance',
    database: KYSELY_DATABASES[sample] ?? 'another database',
    schema: kyselySchema(db),
    placeholders: 'native',
    query: async (statement) => (await run(statement)).rows,
    execute: async (statement) => (await run(statement)).numAffectedRows,
    transaction() {
      const instead = callbackOf('trx', 'db.transaction().execute');
      if (!db.isTransaction) return notATransaction(instead);
      if (db.isCommitted || db.isRolledBack) return hasEnded(instead);
      return { connection: db, origin: db.getExecutor?.().adapter ?? db, isKnownOpen: true };
    },
    connections: (instead) => hidesSettings(`what its dialect was created with, or ${instead}`),
  };
}

/** Returns the argument of `withSchema()`. */
function kyselySchema(db: Kysely): string | undefined {
  try {
    return /^select \* from "([^"]+)"\."t"/.exec(db.selectFrom('t').selectAll().compile().sql)?.[1];
  } catch {
    // A plugin of the application has refused the unknown table.
    return undefined;
  }
}

// MikroORM

interface MikroManager {
  readonly config: { get(name: string): unknown };
  /** The schema of a fork. */
  readonly schema?: string | undefined;
  getDriver(): unknown;
  getTransactionContext(): unknown;
  /** `getDefaultClientUrl()` has moved from the connection to the platform in MikroORM 7. */
  getConnection(type: 'write'): {
    ensureConnection(): Promise<void>;
    getConnectionOptions(): Settings;
    getDefaultClientUrl?(): string;
  };
  getPlatform(): { getDefaultClientUrl?(): string };
  /** Up to MikroORM 6. */
  getKnex?(type: 'write'): unknown;
  /** From MikroORM 7. */
  getKysely?(options: { type: 'write' }): unknown;
}

/** MikroORM runs its statements through Knex or Kysely, and its transaction context is one of their transactions. */
function mikroOrm(db: unknown): Client | undefined {
  const em = [db, (Object(db) as { em?: unknown }).em].find((each) =>
    has<MikroManager>(each, 'getDriver', 'getTransactionContext'),
  );
  if (em === undefined) return undefined;
  const connection = em.getConnection('write');
  const [protocol] = (connection.getDefaultClientUrl?.() ?? em.getPlatform().getDefaultClientUrl?.())?.split(':') ?? [];
  const database = protocol === '' ? 'sqlite' : protocol;
  /** Set by `transaction()`. Once that transaction has ended, the lookup below would return the pool. */
  let bound: Client | undefined;
  // Looked up for each statement, because the application's EntityManager follows the transaction of the async context.
  const current = async (): Promise<Client> => {
    if (bound) return bound;
    await connection.ensureConnection();
    return recognize(
      em.getTransactionContext() ?? em.getKnex?.('write') ?? em.getKysely?.({ type: 'write' }),
    ) as Client;
  };
  return {
    name: em === db ? 'an EntityManager of MikroORM' : 'a MikroORM',
    database,
    schema: em.schema ?? (em.config.get('schema') as string | undefined),
    placeholders: em.getKnex ? '?' : 'native',
    query: async (statement) => (await current()).query(statement),
    execute: async (statement) => (await current()).execute(statement),
    transaction() {
      bound = recognize(em.getTransactionContext());
      return bound?.transaction() ?? ` that is not in a transaction. Pass ${callbackOf('em', 'em.transactional')}`;
    },
    connections: (instead) =>
      knex(em.getKnex?.('write'))?.connections?.(instead) ?? mikroOrm7Connections(em, database, instead),
  };
}

function mikroOrm7Connections(em: MikroManager, database: unknown, instead: string): Connections | UnusableReason {
  if (database === 'sqlite') return OTHER_SQLITE;
  const overrides = em.config.get('driverOptions');
  // Otherwise it is a function, or a Kysely instance or dialect.
  if (!isObject(overrides) || Object.getPrototypeOf(overrides) !== Object.prototype || 'createDriver' in overrides) {
    return computesSettings('driverOptions', instead);
  }
  const { onPoolCreated, ...settings } = { ...em.getConnection('write').getConnectionOptions(), ...overrides };
  if (onPoolCreated ?? em.config.get('onCreateConnection') ?? em.config.get('onReserveConnection')) {
    return computesSettings('a hook', instead);
  }
  if (database === 'postgresql') return { settings };
  return typeof settings['password'] === 'function' ? computesSettings('a function', instead) : { settings };
}

// Sequelize

interface Sequelize {
  query(sql: string, options: object): Promise<unknown>;
  getDialect(): string;
  hasHook(name: string): boolean;
  runHooks(name: string, ...args: unknown[]): Promise<void>;
  readonly options: {
    readonly schema?: string;
    readonly searchPath?: string;
    readonly define?: { readonly schema?: string };
  };
  readonly config: SequelizeConfig & { readonly replication?: false | { readonly write: SequelizeConfig } };
}

type SequelizeConfig = Settings & { readonly dialectOptions?: Settings | undefined };

interface SequelizeTransaction {
  afterCommit(): unknown;
  readonly sequelize: unknown;
  readonly finished?: string;
  /** Shared with nested transactions. */
  readonly connection?: object;
}

/** The `dialectOptions` that Sequelize passes to pg, and that decide where and how it connects. */
const SEQUELIZE_PG_OPTIONS = ['ssl', 'stream', 'options', 'application_name', 'client_encoding'];

function sequelize(db: unknown): Client | undefined {
  const transaction = has<SequelizeTransaction>(db, 'afterCommit') ? db : undefined;
  const instance = transaction ? transaction.sequelize : db;
  if (!has<Sequelize>(instance, 'query', 'getDialect')) {
    // An adapter may have afterCommit() too.
    if (transaction === undefined || hasMethod(db, 'query')) return undefined;
    throw unknownVersion('Sequelize');
  }
  if (!isObject(instance.options) || !isObject(instance.config)) throw unknownVersion('Sequelize');
  // Sequelize then sends two statements at once, which cannot have parameters.
  const searchPath = searchPathOf(instance);
  const run = (type: string, { sql, values }: Statement) =>
    instance.query(sql, {
      type,
      transaction,
      [searchPath ? 'replacements' : 'bind']: values.length > 0 ? values : undefined,
      // The rest overrides the application's defaults. A retry after a deadlock would run outside the transaction.
      ...{ useMaster: true, raw: true, plain: false, nest: false, retry: { max: 1 } },
    });
  return {
    name: transaction ? 'a Sequelize transaction' : 'a Sequelize',
    database: instance.getDialect(),
    schema: instance.options.define?.schema ?? instance.options.schema,
    placeholders: searchPath ? '?' : '$1',
    query: (statement) => run('SELECT', statement),
    execute: (statement) => run('BULKUPDATE', statement),
    transaction() {
      const instead = callbackOf('transaction', 'sequelize.transaction');
      if (transaction === undefined) return notATransaction(instead);
      if (transaction.finished) return hasEnded(instead);
      return { connection: transaction.connection ?? transaction, origin: instance, isKnownOpen: true };
    },
    connections: (instead) => sequelizeConnections(instance, instead),
  };
}

/** Returns the `search_path` that Sequelize sets before each statement, if any. */
function searchPathOf(instance: Sequelize): string | undefined {
  if (instance.getDialect() !== 'postgres' || !instance.config.dialectOptions?.['prependSearchPath']) return undefined;
  return instance.options.searchPath ?? 'DEFAULT';
}

function sequelizeConnections(instance: Sequelize, instead: string): Connections | UnusableReason {
  const dialect = instance.getDialect();
  if (dialect === 'sqlite') return OTHER_SQLITE;
  if (instance.hasHook('beforeConnect')) return computesSettings('a beforeConnect hook', instead);
  const { replication } = instance.config;
  const config: SequelizeConfig = { ...instance.config, ...(replication && copyOf(replication.write)) };
  const { host, port, username: user, password, database, dialectOptions = {} } = config;
  const options = dialect === 'postgres' ? pick(dialectOptions, SEQUELIZE_PG_OPTIONS) : dialectOptions;
  const settings = { host, port, user, password: password ?? undefined, database, ...options };
  const searchPath = searchPathOf(instance);
  const onConnect = async (opened: unknown): Promise<void> => {
    await instance.runHooks('afterConnect', opened, config);
    if (searchPath) await (opened as Pg).query({ text: `SET search_path TO ${searchPath}` });
  };
  return {
    settings: dialect === 'mariadb' ? forMysql2(settings, dialect) : settings,
    onConnect: searchPath || instance.hasHook('afterConnect') ? onConnect : undefined,
  };
}

// The errors of all libraries

/** The error codes that the server reported. */
interface ServerError {
  /** PostgreSQL's SQLSTATE. */
  readonly state: string | undefined;
  /** The error number of MySQL or MariaDB. */
  readonly errno: number | undefined;
}

// The properties in which libraries wrap the driver's error: TypeORM, MikroORM and Drizzle, Objection, Sequelize,
// Prisma and its driver adapters.
const WRAPPERS = ['driverError', 'cause', 'previous', 'nativeError', 'original', 'meta', 'driverAdapterError'];
const MAX_DEPTH = 5;

/** Yields the fields of an error, and then of the errors that it wraps. */
function* unwrapped(error: unknown, depth = 0): Generator<Readonly<Record<string, unknown>>> {
  if (!isObject(error) || depth > MAX_DEPTH) return;
  yield error;
  for (const name of WRAPPERS) yield* unwrapped(error[name], depth + 1);
}

/** Finds the server's error code in an error, or in the errors that it wraps. */
export function serverError(error: unknown): ServerError {
  for (const { originalCode, code, errno } of unwrapped(error)) {
    // Prisma's adapters move the code to `originalCode` for errors that they classify, such as deadlocks.
    const codes = [originalCode, code, errno];
    const found = { state: codes.find(isState), errno: codes.map(numberOf).find((number) => number !== undefined) };
    if (found.state !== undefined || found.errno !== undefined) return found;
  }
  return { state: undefined, errno: undefined };
}

/** Whether SQLite has reported `message`. Its drivers have no error codes in common. */
export function sqliteSays(error: unknown, message: string): boolean {
  return [...unwrapped(error)].some((each) => String(each['originalMessage'] ?? each['message']).includes(message));
}

// A SQLSTATE has five characters, but so do Prisma's codes (P2010) and some system errors (EPIPE).
function isState(code: unknown): code is string {
  return typeof code === 'string' && /^[0-9A-Z]{5}$/.test(code) && !/^(P2|E)/.test(code);
}

// System errors have negative numbers. Prisma reports MySQL's numbers as strings.
function numberOf(code: unknown): number | undefined {
  const number = typeof code === 'string' && /^\d{4}$/.test(code) ? Number(code) : code;
  return typeof number === 'number' && number > 0 ? number : undefined;
}

// Only Prisma has a code for an ended transaction. Knex, Kysely, TypeORM and Sequelize are recognized by their
// messages.
const TRANSACTION_API = 'P2028';
const ENDED =
  /^(Transaction query already complete|Transaction is already (committed|rolled back)|Query runner already released|(commit|rollback) has been called on this transaction)/;

/** Whether a library rejected a statement, without sending it, because its transaction has ended. */
export function saysTransactionEnded(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return (error as { code?: unknown }).code === TRANSACTION_API || ENDED.test(error.message);
}
