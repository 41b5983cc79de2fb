import { hasMethod } from '../../core/options/index.js';
import { has, type Client } from './common/client.js';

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
  /** `node:sqlite`. */
  readonly isTransaction?: boolean;
}

export const ONE_LOCK_ADVICE =
  'Also put one lock, with one key, around all such transactions and other writes, or a second writer blocks the event loop';

export function isSqliteDatabase(db: unknown): db is Sqlite {
  // The packages sqlite3 and sql.js have both methods too, but their statements work differently.
  return has<Sqlite>(db, 'prepare', 'exec') && !hasMethod(db, 'parallelize') && !hasMethod(db, 'getRowsModified');
}

export function sqlite(db: unknown): Client | undefined {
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
      if (reported === false)
        return ` with no transaction open. Run BEGIN IMMEDIATE first, on a connection that no other request uses. ${ONE_LOCK_ADVICE}`;
      return { connection: db, origin: db, isKnownOpen: reported === true };
    },
  };
}
