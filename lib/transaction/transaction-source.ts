type AnyFunction = (...args: never[]) => unknown;

/** The SQL dialect of a transaction. `'mariadb'` and `'mysql'` are equivalent: the server type is detected. */
export type TransactionDialect = 'postgres' | 'mysql' | 'mariadb';

/**
 * An adapter for an open transaction of a library that is not detected automatically, such as Prisma: `{ dialect:
 * 'postgres', query: (text) => tx.$queryRawUnsafe(text) }`.
 */
export interface SqlTransaction {
  /** The SQL dialect of the server. */
  readonly dialect: TransactionDialect;
  /**
   * Runs one statement on the transaction's connection, and resolves to `rows`, `{ rows }` or `[rows, fields]`. There
   * are no parameters: values are inlined in hexadecimal, because placeholder syntax differs between libraries.
   */
  query(text: string): PromiseLike<unknown>;
}

/**
 * A pg Client or PoolClient, a mysql2 connection (promise or callback API), or a TypeORM EntityManager or QueryRunner.
 */
export interface QueryingTransaction {
  /** Runs a statement. */
  readonly query: AnyFunction;
}

/** Knex's Transaction. */
export interface KnexTransaction {
  /** Runs a statement. */
  readonly raw: AnyFunction;
  /** `true` for a transaction, and absent on a plain Knex instance. */
  readonly isTransaction?: boolean;
}

/** Kysely's Transaction. */
export interface KyselyTransaction {
  /** Runs a statement. */
  readonly executeQuery: AnyFunction;
  /** `true` for a transaction, and `false` on a plain Kysely instance. */
  readonly isTransaction: boolean;
}

/** A transaction object of a supported library, which is detected by its shape, or an adapter. */
export type TransactionSource = SqlTransaction | QueryingTransaction | KnexTransaction | KyselyTransaction;
