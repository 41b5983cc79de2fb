import { hasMethod, optionError, type Rule } from '../core/options/index.js';
import { show } from '../utils/show.js';
import type {
  Client,
  Connections,
  PoolOwner,
  SqlAdapter,
  SqlClient,
  SqlDialect,
  Transaction,
} from './libraries/common/client.js';
import { MOCK_ADVICE } from './libraries/common/unusable.js';
import { recognize } from './libraries/index.js';

export type { PoolOwner, SqlAdapter, SqlClient };

/** Runs statements through the application's SQL library. Placeholders are `?` in every dialect. */
export interface Executor {
  readonly dialect: SqlDialect;
  /** PostgreSQL: the schema in which the library keeps its tables, if it was given one. */
  readonly schema: string | undefined;
  /** Runs a statement, and returns what the library reports as its rows. */
  query(sql: string, values?: readonly unknown[]): Promise<unknown>;
  /**
   * Runs a statement without rows. For an `UPDATE` on MySQL, returns what the library reports as the number of affected
   * rows.
   */
  execute(sql: string, values?: readonly unknown[]): Promise<unknown>;
}

/** An executor whose statements all run on the connection of one transaction. */
export interface TransactionExecutor extends Executor, Transaction {}

const ADAPTER = "an adapter { dialect: 'postgres' | 'mysql' | 'sqlite', query, execute }";
const ACCEPTED = `an object of pg, mysql2, better-sqlite3, node:sqlite, TypeORM, Prisma 7, Drizzle, Knex, Kysely, MikroORM or Sequelize, or ${ADAPTER}`;

/**
 * Returns the executor of the argument `db`. Its rows are parsed as the application has configured.
 *
 * @throws LockOptionsError when the library or its database is not supported
 */
export function executorOf(db: unknown, callSite: string): Executor {
  return adapt(supported(db, 'db', callSite), false);
}

/**
 * Returns the executor of the argument `tx`. Its rows are parsed in the driver's default way, where the library allows
 * that.
 *
 * @throws LockOptionsError when the library or its database is not supported, or `tx` is known not to be an open
 *   transaction
 */
export function transactionOf(tx: unknown, callSite: string): TransactionExecutor {
  // `tx` may be a proxy that forwards to the current request's transaction, as in nestjs-cls. valueOf() unwraps it.
  const client = supported(hasMethod(tx, 'valueOf') ? (tx as object).valueOf() : tx, 'tx', callSite);
  const transaction = client.transaction();
  if (typeof transaction === 'string') throw optionError(callSite, `tx is ${client.name}${transaction}`);
  return { ...adapt(client, true), ...transaction };
}

/** The connections that a store takes as the model for its own. */
export interface PoolSource<Pool> extends Omit<Connections, 'pool'> {
  readonly pool?: Pool;
  /** See {@link Executor.schema}. */
  readonly schema?: string | undefined;
}

/**
 * Returns the rule for a store's option that takes a driver's pool, or a {@link PoolOwner}.
 *
 * @param check the rule for a driver's pool
 * @param instead the alternative that an error suggests
 */
export function poolSource<Pool>(dialect: SqlDialect, check: Rule<Pool>, instead: string): Rule<PoolSource<Pool>> {
  return (given, name, callSite) => {
    const client = recognize(given);
    if (client?.connections === undefined) return { pool: check(given, name, callSite) };
    const actual = dialectOf(client.database);
    if (actual === undefined) throw optionError(callSite, `${name} is ${unsupported(client)}`);
    if (actual !== dialect) {
      throw optionError(
        callSite,
        `${name} is ${client.name} on ${show(client.database)}. Use the store for that database`,
      );
    }
    const found = client.connections(instead);
    if (typeof found === 'string') throw optionError(callSite, `${name} is ${client.name}${found}`);
    const { pool, ...rest } = found;
    const source = { ...rest, schema: client.schema };
    return found.settings ? source : { ...source, pool: check(pool, `the connection source of ${name}`, callSite) };
  };
}

function supported(given: unknown, name: string, callSite: string): Client & { readonly dialect: SqlDialect } {
  const client = recognize(given);
  // An automatic mock has the members of every library, and each of them is a function.
  if (client === undefined || typeof client.database === 'function')
    throw optionError(callSite, `${name} is ${show(given)}. Pass ${ACCEPTED}. ${MOCK_ADVICE}`);
  const dialect = dialectOf(client.database);
  if (dialect !== undefined) return { ...client, dialect };
  throw optionError(
    callSite,
    `${name} is ${unsupported(client)}. For another driver of these databases, pass ${ADAPTER}`,
  );
}

function unsupported({ name, database }: Client): string {
  return `${name} on ${show(database)}, which is not supported. Use PostgreSQL, MySQL, MariaDB, or SQLite through better-sqlite3`;
}

function adapt(client: Client & { readonly dialect: SqlDialect }, plain: boolean): Executor {
  const { dialect } = client;
  const isNumbered = client.placeholders === '$1' || (client.placeholders === 'native' && dialect === 'postgres');
  const statement = (sql: string, values: readonly unknown[]) => {
    let count = 0;
    const text = isNumbered && values.length > 0 ? sql.replaceAll('?', () => `$${(count += 1)}`) : sql;
    return { sql: text, values: [...values], plain };
  };
  return {
    dialect,
    schema: dialect === 'postgres' ? client.schema : undefined,
    query: async (sql, values = []) => await client.query(statement(sql, values)),
    execute: async (sql, values = []) => await client.execute(statement(sql, values)),
  };
}

/** Maps a library's name for a database to a dialect. */
function dialectOf(database: unknown): SqlDialect | undefined {
  const name = String(database);
  if (/^(postgres|postgresql|aurora-postgres)$/.test(name)) return 'postgres';
  if (/^(mysql|mariadb|aurora-mysql)$/.test(name)) return 'mysql';
  return /^(sqlite|sqlite3|better-sqlite3)$/.test(name) ? 'sqlite' : undefined;
}
