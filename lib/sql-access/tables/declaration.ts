import type { SqlDialect } from '../libraries/common/client.js';
import type { LockTables } from '../table-names.js';

/**
 * The feature that a set of tables belongs to.
 *
 * - `'locks'`: the lock store.
 * - `'records'`: the store of idempotency records.
 * - `'transaction'`: `lockInTransaction()`.
 * - `'once'`: `onceInTransaction()`.
 */
export type SchemaFeature = 'locks' | 'records' | 'transaction' | 'once';

/** Identifies the database objects of one feature. */
export interface TableSet {
  readonly dialect: SqlDialect;
  readonly feature: SchemaFeature;
  readonly tables: LockTables;
  /** The PostgreSQL schema or the MySQL database. Without it, names resolve as the session resolves them. */
  readonly schema?: string | undefined;
}

export interface Table {
  readonly kind: 'TABLE';
  readonly name: string;
  /** The definition of each column, by name. */
  readonly columns: Readonly<Record<string, string>>;
  /** The columns of a secondary index. */
  readonly index?: string;
  /** A storage parameter on PostgreSQL, or a table option on SQLite. */
  readonly storage?: string;
  /** The privileges that the feature needs. Defaults to {@link READ_WRITE}. */
  readonly privileges?: readonly string[];
}

/** A table, or one of the two objects with which PostgreSQL issues fencing tokens. */
export type SqlObject = Table | { readonly kind: 'SEQUENCE' | 'FUNCTION'; readonly name: string };

export const READ_WRITE = ['SELECT', 'INSERT', 'UPDATE', 'DELETE'] as const;

export function table(name: string, columns: Table['columns'], more: Partial<Table> = {}): Table {
  return { kind: 'TABLE', name, columns, ...more };
}

/** Returns the parenthesized part of CREATE TABLE. */
export function tableBody({ columns }: Table, ...constraints: readonly string[]): string {
  const lines = [...Object.entries(columns).map((column) => column.join(' ')), ...constraints];
  return `(\n  ${lines.join(',\n  ')}\n)`;
}

export type Row = Readonly<Record<string, unknown>>;

/** Runs a statement without parameters, and returns its rows. */
export type Query = (text: string) => Promise<readonly Row[]>;

/** What a server error says about the objects in a statement. */
export type TableFault = 'missing' | 'denied' | 'mismatch';

/** Turns declarations into the statements of one dialect. */
export interface Ddl<O extends SqlObject = SqlObject> {
  /** Declares the objects of a feature. */
  objects(set: TableSet): readonly O[];
  /** Returns idempotent statements that create `objects`. Several processes can run them at once. */
  create(set: TableSet, objects: readonly O[]): string[];
  /** Returns the statements that grant `role` the privileges that it needs. */
  grant?(set: TableSet, objects: readonly O[], role: string): string[];
}

/** Also examines the objects on a server. */
export interface ServerDdl<O extends SqlObject = SqlObject> extends Ddl<O> {
  /** The faults, by SQLSTATE or error number. */
  readonly faults: Readonly<Partial<Record<string, TableFault>>>;
  /** Returns the quoted, qualified name of an object. */
  quote(set: Pick<TableSet, 'schema'>, name: string): string;
  /** Looks an object up in the catalog. It neither fails nor waits if the object is missing or locked. */
  find(query: Query, set: TableSet, object: Pick<O, 'kind' | 'name'>): Promise<Found | undefined>;
  /** Returns the problem if the role lacks a privilege on an existing object, or if the object lacks a column. */
  probe(query: Query, set: TableSet, object: O): Promise<string | undefined>;
}

interface Found {
  /** A property of the table under which statements would succeed without excluding anybody, and its fix. */
  readonly hazard: string | undefined;
}
