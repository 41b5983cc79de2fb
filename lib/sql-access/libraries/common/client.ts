import { methodsMissing } from '../../../core/options/index.js';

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
 * Kysely, MikroORM or Sequelize, or an {@link SqlAdapter}. The proxy of nestjs-cls's `@InjectTransaction()` and the
 * result of Kysely's `startTransaction()` are accepted, and a MySQL connection with `autocommit=0` counts as a
 * transaction.
 *
 * Use a transaction object only within its callback. Afterwards, its connection may serve another transaction, which
 * cannot always be detected.
 *
 * On PostgreSQL, the library's `schema` option, or Kysely's `withSchema()`, is the default for all tables. With
 * MikroORM, the statements are not logged, and do not flush pending changes.
 */
export type SqlClient =
  | SqlAdapter
  | Having<
      'query' | 'execute' | 'prepare' | '$queryRawUnsafe' | 'all' | 'raw' | 'executeQuery' | 'getDriver' | 'afterCommit'
    >
  | { readonly em: object };

/**
 * An initialized TypeORM `DataSource`, a Drizzle database, a Knex instance, a `MikroORM` or its `EntityManager`, or a
 * `Sequelize`. A store connects with the same settings, and with replication, to the primary. It also applies
 * `searchPath`, Knex's `afterCreate` and Sequelize's `afterConnect` hooks.
 *
 * The store refuses an object whose settings it cannot copy, such as Prisma, Kysely, or one that computes them in a
 * function. Pass `connection` or the driver's pool instead, and set `schema` to that of the library.
 */
export type PoolOwner =
  Having<'createQueryRunner' | '$with' | 'raw' | 'getDriver' | 'getDialect'> | { readonly em: object };

/** The end of an error message that begins with a client's name: why it is unusable, and the fix. */
export type UnusableReason = string;

export interface Transaction {
  /** The identity of the connection, shared by its wrappers where possible. */
  readonly connection: object;
  /** The cache key for facts about the server, shared by a whole pool where possible. */
  readonly origin: object;
  /** Whether the library reports the transaction as open. Otherwise, only the server knows. */
  readonly isKnownOpen: boolean;
  /** Whether the last reply came from an open transaction, and nothing has been sent since. */
  readonly isStillOpen?: () => boolean;
  /** Whether a query may run as a subquery, which cannot write, as in the adapter for Prisma 8. */
  readonly mayNestQueries?: boolean;
}

export interface Connections {
  readonly pool?: unknown;
  /** The options of pg or mysql2; for SQLite, `filename` and `driver`. */
  readonly settings?: Settings;
  /** The library's hook for each new connection. Only with `settings`. */
  readonly onConnect?: ((connection: unknown) => Promise<void>) | undefined;
}

export type Settings = Readonly<Record<string, unknown>>;

export interface Statement {
  readonly sql: string;
  readonly values: unknown[];
  /** Whether to override the type parsers of the driver. */
  readonly plain: boolean;
}

export interface Client {
  readonly name: string;
  /** The library's name for the kind of database. */
  readonly database: unknown;
  readonly schema?: string | undefined;
  readonly placeholders: 'native' | '?' | '$1';
  query(statement: Statement): unknown;
  execute(statement: Statement): unknown;
  transaction(): Transaction | UnusableReason;
  /** Absent for a driver's own objects. `instead` is the alternative that an error suggests. */
  readonly connections?: (instead: string) => Connections | UnusableReason;
}

export type Recognize = (value: unknown) => Client | undefined;

/** Checks an object by its methods, because the libraries' classes cannot be imported. */
export function has<T>(value: unknown, ...methods: (keyof T & string)[]): value is T {
  return methodsMissing(value, methods).length === 0;
}
