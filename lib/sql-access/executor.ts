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
  /** PostgreSQL: the schema that is configured in the library. */
  readonly schema: string | undefined;
  query(sql: string, values?: readonly unknown[]): Promise<unknown>;
  /** Returns the number of affected rows, at least for an `UPDATE` on MySQL. */
  execute(sql: string, values?: readonly unknown[]): Promise<unknown>;
}

export interface TransactionExecutor extends Executor, Transaction {}

const ADAPTER = "an adapter { dialect: 'postgres' | 'mysql' | 'sqlite', query, execute }";
const ACCEPTED = `an object of pg, mysql2, better-sqlite3, node:sqlite, TypeORM, Prisma 7, Drizzle, Knex, Kysely, MikroORM or Sequelize, or ${ADAPTER}`;

/** Returns an executor whose rows are parsed as the application has configured. */
export function executorOf(db: unknown, callSite: string): Executor {
  return adapt(supported(db, 'db', callSite), false);
}

/** Returns an executor for an open transaction. It bypasses custom type parsers where the library allows that. */
export function transactionOf(tx: unknown, callSite: string): TransactionExecutor {
  // valueOf() unwraps a proxy for the current request's transaction, as in nestjs-cls.
  const client = supported(hasMethod(tx, 'valueOf') ? (tx as object).valueOf() : tx, 'tx', callSite);
  const transaction = client.transaction();
  if (typeof transaction === 'string') throw optionError(callSite, `tx is ${client.name}${transaction}`);
  return { ...adapt(client, true), ...transaction };
}

/** The connections whose settings a store copies. */
export interface PoolSource<Pool> extends Omit<Connections, 'pool'> {
  readonly pool?: Pool;
  readonly schema?: string | undefined;
}

/** Returns the rule for an option that takes a driver's pool, or a {@link PoolOwner}. */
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
  // An automatic mock has every member, as a function.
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

function dialectOf(database: unknown): SqlDialect | undefined {
  const name = String(database);
  if (/^(postgres|postgresql|aurora-postgres)$/.test(name)) return 'postgres';
  if (/^(mysql|mariadb|aurora-mysql)$/.test(name)) return 'mysql';
  return /^(sqlite|sqlite3|better-sqlite3)$/.test(name) ? 'sqlite' : undefined;
}
