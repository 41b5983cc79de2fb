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
 * Kysely, MikroORM or Sequelize, or an {@link SqlAdapter}.
 *
 * Use a transaction object only within its callback. After that, a client of pg or mysql2, or a Drizzle `tx`, may
 * belong to another transaction, which cannot be detected. The proxy that `@InjectTransaction()` of nestjs-cls injects
 * is accepted, and so is a transaction from Kysely's `startTransaction()`. A MySQL connection with `autocommit=0`
 * counts as being in a transaction.
 *
 * On PostgreSQL, the library's schema is the default for all tables: the `schema` option of TypeORM, MikroORM,
 * Sequelize or `PrismaPg`, or Kysely's `withSchema()`. With MikroORM, the statements do not appear in the query log,
 * and do not flush pending changes.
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
 *
 * With replication, the store connects to the primary. On each connection, it applies Knex's `searchPath` and
 * `afterCreate`, and Sequelize's `searchPath` and `afterConnect` hooks.
 *
 * A store refuses an object whose settings it cannot copy. Pass `connection` or the driver's pool instead, and set
 * `schema` to that of the library, which the store cannot see then. This applies to:
 *
 * - Prisma, Kysely and wrappers around a pool, and TypeORM with replication on MySQL
 * - a function as Knex's `connection` or as MikroORM's `password`, except for MikroORM 7 on PostgreSQL
 * - a `beforeConnect` hook of Sequelize, and in MikroORM 7, connection hooks or `driverOptions` that are not a plain
 *   object
 */
export type PoolOwner =
  Having<'createQueryRunner' | '$with' | 'raw' | 'getDriver' | 'getDialect'> | { readonly em: object };

/** The rest of a sentence that begins with the name of a client: why it cannot be used, and what to pass instead. */
export type UnusableReason = string;

export interface Transaction {
  /** Identifies the connection: the same for every wrapper around it, as far as that is known. */
  readonly connection: object;
  /** An object shared by all connections of the pool, if known. It is the cache key for facts about the server. */
  readonly origin: object;
  /** Whether the library reports the transaction as open. Otherwise, only the server knows. */
  readonly isKnownOpen: boolean;
  /** Whether the server's last reply came from an open transaction, and no statement has been sent since. */
  readonly isStillOpen?: () => boolean;
  /** Whether it may run a query as a subquery, which cannot write. The documented adapter for Prisma 8 does. */
  readonly mayNestQueries?: boolean;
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

export type Settings = Readonly<Record<string, unknown>>;

export interface Statement {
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

/** Returns the `Client` of a value, or `undefined` if it belongs to no supported library. */
export type Recognize = (value: unknown) => Client | undefined;

/** Checks an object by its methods. The libraries are not dependencies, so their classes are not available. */
export function has<T>(value: unknown, ...methods: (keyof T & string)[]): value is T {
  return methodsMissing(value, methods).length === 0;
}
