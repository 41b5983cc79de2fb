import type { SqlClient, SqlDialect } from '../../../lib/transaction/index.js';

/** A database as its users are given it. On SQLite, `database` is the file, and the other fields are empty. */
export interface Address {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password: string;
  readonly database: string;
  /** PostgreSQL only. It is not in the role's `search_path`. */
  readonly schema?: string;
  /** The size of the pool. Default: 12. */
  readonly connections?: number;
  /** Prisma only: the timeout of a transaction, in ms. Default: 20 s. */
  readonly transactionTimeout?: number;
}

export type RunSql = (text: string) => Promise<Record<string, unknown>[]>;

/** A uniform interface to one library on one database. */
export interface Opened {
  /** What `fencedRow()` takes outside a transaction. */
  readonly db: SqlClient;
  /** The options of a store or of records, as the documentation gives them for this library. */
  readonly storeOptions: object;
  /** Commits when the callback resolves, and rolls back when it rejects. */
  transaction<T>(body: (tx: SqlClient, sql: RunSql) => Promise<T>): Promise<T>;
  /** The library's objects that could be mistaken for a transaction, besides `db`. */
  readonly notTransactions?: readonly unknown[];
  close(): Promise<unknown>;
}

export type Library = (address: Address) => Promise<Opened>;

export const LIBRARIES: Readonly<Record<SqlDialect, Readonly<Record<string, Library>>>>;
export function urlOf(protocol: string, address: Address): string;
