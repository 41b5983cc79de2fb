import { inherits, type Members } from '../../utils/members.js';
import { has, type Client, type SqlDialect, type Statement } from './common/client.js';
import { callbackOf, hasEnded, hidesSettings, notATransaction } from './common/unusable.js';

/** One query in each dialect, because Kysely does not expose the name of its database. */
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
  /** Only a ControlledTransaction has these. */
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

export function kysely(db: unknown): Client | undefined {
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

export const isKysely = (db: object): boolean => inherits(db, 'executeQuery', 'withoutPlugins');

export const isOpenInKysely = (db: Members): boolean =>
  isKysely(db) && db['isTransaction'] === true && !db['isCommitted'] && !db['isRolledBack'];
