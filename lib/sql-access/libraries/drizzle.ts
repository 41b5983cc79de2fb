import { hasMethod } from '../../core/options/index.js';
import { inherits, type Members } from '../../utils/members.js';
import { has, type Client, type Recognize, type SqlDialect, type Statement } from './common/client.js';
import { affectedRows, driverRows } from './common/driver-results.js';
import { callbackOf, notATransaction, unknownVersion } from './common/unusable.js';
import { ONE_LOCK_ADVICE, sqlite } from './sqlite.js';

const TESTED_VERSION = '0.45';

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

export function drizzle(db: unknown, recognize: Recognize): Client | undefined {
  if (!has<Drizzle>(db, 'transaction')) return undefined;
  if (db.$primary) return drizzle(db.$primary, recognize);
  const { dialect } = db;
  const kind = entityKindOf(dialect);
  if (dialect === undefined || kind === undefined) {
    if (entityKindOf(db) === undefined) return undefined;
    throw unknownVersion('Drizzle', TESTED_VERSION);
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
          return ` that is synchronous, and ends at the first await. Run db.run('BEGIN IMMEDIATE') on a connection that no other request uses, and pass that db. ${ONE_LOCK_ADVICE}`;
        return sqlite(db.$client)?.transaction() ?? { connection: db, origin: dialect, isKnownOpen: false };
      }
      if (!isTransaction) return notATransaction(callbackOf('tx', 'db.transaction'));
      return { connection: db, origin: dialect, isKnownOpen: true };
    },
    connections: (instead) =>
      recognize(db.$client) ? { pool: db.$client } : ` on a driver that the store does not use. Pass ${instead}`,
  };
}

export const isDrizzle = (db: unknown): boolean => inherits(Object(db) as object, 'transaction', 'selectDistinct');

/** Drizzle does not reveal whether it has ended. */
export const isOpenInDrizzle = (db: Members): boolean => isDrizzle(db) && inherits(db, 'rollback');
