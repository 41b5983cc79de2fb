import { LockFencedError, LockUnavailableError } from '../core/errors/index.js';
import { isObject, optionError } from '../core/options/index.js';
import { executorOf, type Executor, type SqlClient } from '../sql-access/executor.js';
import { show } from '../utils/show.js';
import { fencedError, tokenOf, type Fenced } from './fence.js';

const CALL_SITE = 'fencedRow()';

/** The options of {@link fencedRow}. Names are those in the database, not entity properties, and are quoted. */
export interface FencedRowOptions {
  /** The table, as `'account'` or `'schema.account'`. On PostgreSQL, the schema defaults to that of the ORM. */
  readonly table: string;
  /** The primary key or another unique key of the row, such as `{ id: 42 }`. */
  readonly where: Readonly<Record<string, string | number | bigint | Date | Uint8Array>>;
  /** The `BIGINT` column that stores the token; NULL or 0 until the first `read()`. @default 'fence' */
  readonly fenceColumn?: string | undefined;
}

/**
 * A row as one holder accesses it. Values and errors are those of the driver, and `Row` is not checked. A `BIGINT` or
 * `NUMERIC` column usually arrives as a string, so convert it before you add to it.
 */
export interface FencedRow<Row extends object = Record<string, unknown>> {
  /**
   * Stores the holder's token in the row and reads `columns`. From then on, earlier holders cannot update the row.
   * Compute the update from this result.
   * @returns `undefined` if the row is missing, and so cannot store a token. Insert it with its initial values,
   * ignoring a duplicate key, and read it again
   * @throws LockFencedError when a later holder has read the row
   */
  read<Column extends keyof Row & string>(columns: readonly Column[]): Promise<Pick<Row, Column> | undefined>;
  /**
   * Writes `values` if the row still has the holder's token. One `read()` allows any number of updates. Pass JSON and
   * arrays as strings, and a date as a string in the time zone of its column. better-sqlite3 takes no dates or
   * booleans.
   * @throws LockFencedError when the row does not have the token, or does not exist; nothing was written
   * @throws LockUnavailableError when the driver's result is not understood; the row may have been written
   */
  update(values: Partial<Row>): Promise<void>;
}

/**
 * Protects a read-modify-write of one row against holders that have lost their lock: call `read()`, then `update()`.
 * The token is stored in the row, so the two may use different connections, transactions or processes. Keep your ORM
 * from writing the fence and the protected columns.
 *
 * Every isolation level is safe. After a serialization error, retry from `read()`.
 *
 * @param db the primary of PostgreSQL, MySQL, MariaDB, or SQLite 3.35 or later
 * @throws LockOptionsError when an argument is invalid, or the lock's store has no fencing tokens
 * @see https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
 */
export function fencedRow<Row extends object = Record<string, unknown>>(
  db: SqlClient,
  lock: Fenced,
  options: FencedRowOptions,
): FencedRow<Row> {
  return new SqlFence(executorOf(db, CALL_SITE), tokenOf(lock, CALL_SITE), options);
}

// Tokens travel as strings and are cast on the server: drivers round 64-bit integers, and MySQL may compare a string
// with an integer as doubles.
const SYNTAX = {
  postgres: { quote: '"', integer: 'bigint', text: 'text', currentRead: '' },
  // Under REPEATABLE READ, InnoDB updates the current row, while a plain SELECT may return an older snapshot.
  mysql: { quote: '`', integer: 'SIGNED', text: 'CHAR', currentRead: ' FOR UPDATE' },
  // SQLite may take a misspelled name in double quotes for a string.
  sqlite: { quote: '`', integer: 'INTEGER', text: 'TEXT', currentRead: '' },
} as const;
const NAME = /^[\p{L}\p{N}_$ -]+$/u;

/** Adds a parameter, and returns its placeholder. */
type Bind = (value: unknown) => string;
type ColumnValues = readonly (readonly [quotedColumn: string, value: unknown])[];

class SqlFence<Row extends object> implements FencedRow<Row> {
  private readonly table: string;
  private readonly fence: string;
  private readonly key: ColumnValues;

  constructor(
    private readonly db: Executor,
    private readonly token: bigint,
    options: FencedRowOptions,
  ) {
    if (!isObject(options)) throw optionError(CALL_SITE, `options is ${show(options)}, but must be { table, where }`);
    const { table, where, fenceColumn = 'fence' } = options;
    const path = typeof table === 'string' ? table.split('.') : [table];
    if (path.length === 1 && db.schema !== undefined) path.unshift(db.schema);
    this.table = path.map((name) => this.quote(name, 'table')).join('.');
    this.fence = this.quote(fenceColumn, 'fenceColumn');
    this.key = this.columnValues(where, 'where', isScalar);
  }

  async read<Column extends keyof Row & string>(columns: readonly Column[]): Promise<Pick<Row, Column> | undefined> {
    if (!Array.isArray(columns)) {
      throw optionError(CALL_SITE, `read() got ${show(columns)}, but needs the columns to read, such as ['balance']`);
    }
    const quoted = columns.map((column) => this.quote(column, 'a column of read()'));
    const { table, fence, token } = this;
    const stamped = await this.execute(
      (bind) =>
        `UPDATE ${table} SET ${fence} = ${this.bindToken(bind)} ` +
        `WHERE ${this.bindKey(bind)} AND (${fence} IS NULL OR ${fence} <= ${this.bindToken(bind)})`,
    );
    // No transaction is needed: a holder that gets in between leaves its token, which is read with the data.
    const found = await this.select(quoted);
    if (!found) return undefined;
    if (found.token === token) {
      return Object.fromEntries(columns.map((column, index) => [column, found.values[index]])) as Pick<Row, Column>;
    }
    if (found.token > token) throw fencedError(this.description, token, found.token);
    // The row was inserted after the UPDATE, so it did not exist at the time of the read.
    if (!stamped) return undefined;
    throw optionError(
      CALL_SITE,
      `${table}.${fence} is ${found.token} after it was set to ${token}. It must be a BIGINT that nothing else writes, read from the primary`,
    );
  }

  async update(values: Partial<Row>): Promise<void> {
    // pg serializes an object as JSON. MySQL's client-side escaping would expand it into SQL. An array is ambiguous: pg
    // would send an array literal, which a JSON column reads as an object if it is empty.
    const takesObjects = this.db.dialect === 'postgres';
    const changes = this.columnValues(
      values,
      'values',
      (value) => value === null || isScalar(value) || (takesObjects && isObject(value) && !Array.isArray(value)),
    );
    const statement = (bind: Bind): string =>
      `UPDATE ${this.table} SET ${equalities(changes, bind).join(', ')} ` +
      `WHERE ${this.bindKey(bind)} AND ${this.fence} = ${this.bindToken(bind)}`;

    if (await this.execute(statement)) return;
    await this.assertToken();
    if (this.db.dialect !== 'mysql') {
      throw new LockFencedError(
        `${this.description} has the token but was not updated. Await read(), compute the update from its result, and check the table's triggers and policies.`,
        this.token,
      );
    }
    // Without the FOUND_ROWS flag, MySQL does not count a row that already has the values. But the token may also have
    // arrived after the UPDATE. Only an UPDATE with the token in place both before and after it has certainly matched.
    if (!(await this.execute(statement))) await this.assertToken();
  }

  private get description(): string {
    return `The row of ${this.table} with ${equalities(this.key, show).join(', ')}`;
  }

  private async assertToken(): Promise<void> {
    const found = await this.select([]);
    if (!found) throw new LockFencedError(`${this.description} does not exist. Nothing was written.`, this.token);
    if (found.token !== this.token) throw fencedError(this.description, this.token, found.token);
  }

  private async select(quotedColumns: readonly string[]): Promise<{ token: bigint; values: unknown[] } | undefined> {
    const { text, currentRead } = SYNTAX[this.db.dialect];
    // The aliases are safe from hooks that convert the names in a result to camel case.
    const aliased = quotedColumns.map((column, index) => `${column} AS c${index}`);
    const list = [...aliased, `CAST(COALESCE(${this.fence}, 0) AS ${text}) AS token`].join(', ');
    const rows = await this.query(
      (bind) => `SELECT ${list} FROM ${this.table} WHERE ${this.bindKey(bind)} LIMIT 2${currentRead}`,
    );
    const [row] = rows;
    if (row === undefined) return undefined;
    const { token } = row;
    if (!/^-?\d+$/.test(String(token))) throw unexpected(token, `an integer from the BIGINT column ${this.fence}`);
    if (rows.length > 1)
      throw optionError(CALL_SITE, `where matches several rows of ${this.table}, but must be a unique key`);
    return { token: BigInt(String(token)), values: quotedColumns.map((_, index) => row[`c${index}`]) };
  }

  /** Returns whether the UPDATE affected a row. */
  private async execute(statement: (bind: Bind) => string): Promise<boolean> {
    // Every library returns rows, but not every one reports the count. MySQL has no RETURNING.
    if (this.db.dialect !== 'mysql')
      return (await this.query((bind) => `${statement(bind)} RETURNING 1 AS found`)).length > 0;
    const count = await this.db.execute(...compile(statement));
    if (typeof count !== 'bigint' && !Number.isInteger(count)) throw unexpected(count, 'the number of affected rows');
    return Number(count) > 0;
  }

  private async query(statement: (bind: Bind) => string): Promise<readonly Readonly<Record<string, unknown>>[]> {
    const rows = await this.db.query(...compile(statement));
    if (!Array.isArray(rows) || !rows.every(isObject)) throw unexpected(rows, 'an array of objects');
    return rows;
  }

  private bindKey(bind: Bind): string {
    return equalities(this.key, bind).join(' AND ');
  }

  private bindToken(bind: Bind): string {
    return `CAST(${bind(String(this.token))} AS ${SYNTAX[this.db.dialect].integer})`;
  }

  private quote(name: unknown, what: string): string {
    if (typeof name !== 'string' || !NAME.test(name)) {
      throw optionError(CALL_SITE, `${what} is ${show(name)}, but must be an unquoted name, such as 'account_id'`);
    }
    const { quote } = SYNTAX[this.db.dialect];
    return `${quote}${name}${quote}`;
  }

  private columnValues(given: unknown, what: string, isValid: (value: unknown) => boolean): ColumnValues {
    const entries: [string, unknown][] = isObject(given) ? Object.entries(given) : [];
    if (entries.length === 0) {
      throw optionError(CALL_SITE, `${what} is ${show(given)}, but must be an object with at least one column`);
    }
    return entries.map(([name, value]) => {
      const column = this.quote(name, `a column of ${what}`);
      if (column.toLowerCase() === this.fence.toLowerCase()) {
        throw optionError(CALL_SITE, `${what}.${name} is the fence column, which read() maintains. Leave it out`);
      }
      if (!isValid(value)) {
        throw optionError(
          CALL_SITE,
          `${what}.${name} is ${show(value)}, but must be a string, number, bigint, boolean, Date or Buffer. Pass JSON and arrays as strings`,
        );
      }
      return [column, value];
    });
  }
}

function compile(statement: (bind: Bind) => string): [sql: string, values: unknown[]] {
  const values: unknown[] = [];
  const sql = statement((value) => {
    values.push(value);
    return '?';
  });
  return [sql, values];
}

function equalities(pairs: ColumnValues, bind: Bind): string[] {
  return pairs.map(([column, value]) => `${column} = ${bind(value)}`);
}

function isScalar(value: unknown): boolean {
  if (typeof value === 'number') return !Number.isNaN(value);
  return ['string', 'bigint', 'boolean'].includes(typeof value) || value instanceof Date || ArrayBuffer.isView(value);
}

function unexpected(result: unknown, expected: string): LockUnavailableError {
  return new LockUnavailableError(
    `${CALL_SITE}: db returned ${show(result)} instead of ${expected}. The statement may have taken effect.`,
  );
}
