import type { SqlDialect } from '../libraries/common/client.js';
import type { LockTables } from '../table-names.js';

/**
 * The feature that a set of tables belongs to: the lock store, the store of idempotency records, `lockInTransaction()`
 * or `onceInTransaction()`.
 */
export type SchemaFeature = 'locks' | 'records' | 'transaction' | 'once';

/** Identifies the database objects of one feature. */
export interface TableSet {
  readonly dialect: SqlDialect;
  readonly feature: SchemaFeature;
  readonly tables: LockTables;
  /** The PostgreSQL schema or the MySQL database. Defaults to the session's. */
  readonly schema?: string | undefined;
}

export interface Table {
  readonly kind: 'TABLE';
  readonly name: string;
  readonly columns: Readonly<Record<string, string>>;
  /** The columns of a secondary index. */
  readonly index?: string;
  /** A storage parameter on PostgreSQL, or a table option on SQLite. */
  readonly storage?: string;
  /** Defaults to {@link READ_WRITE}. */
  readonly privileges?: readonly string[];
}

export type SqlObject = Table | { readonly kind: 'SEQUENCE' | 'FUNCTION'; readonly name: string };

export const READ_WRITE = ['SELECT', 'INSERT', 'UPDATE', 'DELETE'] as const;

export function table(name: string, columns: Table['columns'], more: Partial<Table> = {}): Table {
  return { kind: 'TABLE', name, columns, ...more };
}

export function tableBody({ columns }: Table, ...constraints: readonly string[]): string {
  const lines = [...Object.entries(columns).map((column) => column.join(' ')), ...constraints];
  return `(\n  ${lines.join(',\n  ')}\n)`;
}

export type Row = Readonly<Record<string, unknown>>;

export type Query = (text: string) => Promise<readonly Row[]>;

export type TableFault = 'missing' | 'denied' | 'mismatch';

/** Turns declarations into the statements of one dialect. */
export interface Ddl<O extends SqlObject = SqlObject> {
  objects(set: TableSet): readonly O[];
  /** Returns idempotent statements, which several processes can run at once. */
  create(set: TableSet, objects: readonly O[]): string[];
  grant?(set: TableSet, objects: readonly O[], role: string): string[];
}

export interface ServerDdl<O extends SqlObject = SqlObject> extends Ddl<O> {
  /** The faults, by SQLSTATE or error number. */
  readonly faults: Readonly<Partial<Record<string, TableFault>>>;
  quote(set: Pick<TableSet, 'schema'>, name: string): string;
  /** Searches the catalog, so it neither fails nor waits if the object is missing or locked. */
  find(query: Query, set: TableSet, object: Pick<O, 'kind' | 'name'>): Promise<Found | undefined>;
  /** Reports a missing privilege or column of an existing object. */
  probe(query: Query, set: TableSet, object: O): Promise<string | undefined>;
}

interface Found {
  /** Why the table would silently fail to exclude callers, and the fix. */
  readonly hazard: string | undefined;
}
