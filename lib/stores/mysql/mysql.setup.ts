import { LockOptionsError } from '../../core/errors/index.js';
import { notOpenError } from '../shared/store-state.js';
import { readNumber, readText, unlessNull } from '../sql/read-value.js';
import type { RunSql } from '../sql/sql.connection.js';
import { engineProblem, engineQuery } from './innodb.js';
import type { MysqlDriver } from './mysql.driver.js';
import { errorNumber } from './mysql.errors.js';
import type { MysqlSettings } from './mysql.options.js';
import { schemaOf } from './mysql.schema.js';
import { mysqlTables, ROLES, tableName, type MysqlTables, type TableRole } from './mysql.tables.js';

/** Where the tables are, which is found out at the start for all sessions, and what is still missing there. */
export class MysqlSetup {
  #database: string | undefined;
  #tables: MysqlTables | undefined;
  /** Its tables were there: it stays the same, whatever the sessions select. */
  #settled: string | undefined;
  #missing: readonly TableRole[] | undefined;

  constructor(
    private readonly settings: MysqlSettings,
    private readonly sessions: MysqlDriver,
  ) {}

  get address(): string {
    return this.sessions.address;
  }

  get tables(): MysqlTables {
    if (this.#tables === undefined) throw notOpenError('mysql');
    return this.#tables;
  }

  /** At the start only what is missing: the server asks for the right to create also where there is nothing to do. */
  get schema(): readonly string[] {
    const { mode } = this.settings;
    return schemaOf(mode, this.tables, this.#missing ?? ROLES[mode]);
  }

  /** @throws LockOptionsError when the server is too old, there is no database, a table is of the wrong kind, or is missing and not to be made */
  async find(): Promise<void> {
    const { connectTimeout, commandTimeout, tables, mode, createTable } = this.settings;
    const connection = await this.sessions.connect(connectTimeout);
    const ask: RunSql = (text, params) => connection.query(text, params, commandTimeout);
    try {
      // Its answer says whether the session is within a transaction, which a CREATE would end.
      await ask('DO 0', []);
      const { rows } = await ask('SELECT VERSION() AS version', []);
      requireSupportedVersion(readText(rows[0]?.['version'], 'version'), this.address);
      const database = this.#settled ?? (await findDatabase(ask, this.sessions.database));
      this.#database = database;
      this.#tables = mysqlTables(tables, database);
      this.#missing = await this.#missingIn(database, ask);
    } finally {
      connection.release();
    }
    if (createTable || this.#missing.length === 0) return;
    throw new LockOptionsError(
      `mysqlStore: in the database '${this.#database}' at ${this.address} there is no table ${this.#list(this.#missing)} that this ` +
        `user may use. Run what mysqlSchema({ mode: '${mode}', table: '${tables.lock}' }) gives as a migration and grant the rights ` +
        'to it, or let the store make it (createTable: true).',
    );
  }

  /**
   * Tries, once all is made, what would otherwise fail with the first lock.
   *
   * @throws LockOptionsError when a column or a right is missing
   */
  async probe(run: RunSql): Promise<void> {
    for (const role of ROLES[this.settings.mode]) await probe(run, role, this.tables[role]);
    // Whatever is found missing from now on has been lost.
    this.#missing = undefined;
    this.#settled = this.#database;
  }

  async #missingIn(database: string, ask: RunSql): Promise<readonly TableRole[]> {
    const roles = ROLES[this.settings.mode];
    const query = roles.map((role) => engineQuery('?', this.#name(role))).join(' UNION ALL ');
    const { rows } = await ask(query, Array<string>(roles.length).fill(database));
    for (const row of rows) {
      const problem = engineProblem(row);
      if (problem !== undefined) throw new LockOptionsError(`mysqlStore: ${problem}`);
    }
    const there = rows.filter(({ found }) => readNumber(found, 'found') > 0).map(({ name }) => readText(name, 'name'));
    return roles.filter((role) => !there.includes(this.#name(role)));
  }

  #name(role: TableRole): string {
    return tableName(this.settings.tables, role);
  }

  #list(roles: readonly TableRole[]): string {
    return roles.map((role) => `"${this.#name(role)}"`).join(', ');
  }
}

/**
 * @param version the result of `VERSION()`
 * @throws LockOptionsError if the server is older than MySQL 8.0 or MariaDB 10.6
 */
export function requireSupportedVersion(version: string, address: string): void {
  const [product, minMajor, minMinor] = version.includes('MariaDB')
    ? (['MariaDB', 10, 6] as const)
    : (['MySQL', 8, 0] as const);
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  if (major > minMajor || (major === minMajor && minor >= minMinor)) return;
  throw new LockOptionsError(
    `mysqlStore: the server at ${address} has version ${version}, which lacks SELECT … FOR UPDATE SKIP LOCKED. ` +
      `Upgrade to ${product} ${minMajor}.${minMinor} or later, or use another store.`,
  );
}

// Marks of parameters, and blanks that statements are written without.
const UNFIT = /[?@]|\s\s|[^\S ]/;

/**
 * Finds the database that the tables are in, once for all sessions.
 *
 * @param configured what the pool selects for its sessions, if it says so
 * @throws LockOptionsError when there is none
 */
export async function findDatabase(ask: RunSql, configured: string | undefined): Promise<string> {
  const { rows } = await ask('SELECT DATABASE() AS selected, @@lower_case_table_names AS folds', []);
  const { selected, folds } = rows[0] ?? {};
  const found = configured ?? unlessNull(selected, 'selected', readText);
  if (found === undefined) {
    throw new LockOptionsError(
      'mysqlStore: no database is selected. Put /database into the connection: mysql://user:password@host:3306/database, ' +
        'or give the pool the option database.',
    );
  }
  // Named locks are compared by bytes: one database must not have two names.
  const database = readNumber(folds, 'folds') === 0 ? found : found.toLowerCase();
  if (!UNFIT.test(database)) return database;
  throw new LockOptionsError(
    `mysqlStore: the database is called '${database}', but no name with ?, @ or several blanks will do. Use another database.`,
  );
}

interface Shape {
  readonly columns: string;
  /** An equation of the primary key with a value that it never has. */
  readonly never: string;
  /** What has to be allowed. */
  readonly rights: string;
}

const LEASE = 'SELECT, INSERT, UPDATE and DELETE';
const SESSION = 'SELECT, INSERT and DELETE';
const HOLD: Shape = {
  columns: 'fence, id, lock_key, owner, label, connection, acquired_at',
  never: `id = ''`,
  rights: SESSION,
};
const SHAPES: Readonly<Record<TableRole, Shape>> = {
  lock: { columns: 'id, fence, lock_key, owner, label, acquired_at, expires_at', never: `id = ''`, rights: LEASE },
  waiter: { columns: 'ticket, id, owner, holder_limit, expires_at', never: 'ticket = 0', rights: LEASE },
  fence: { columns: 'id, queued_until', never: 'id = 0', rights: LEASE },
  hold: HOLD,
  named: HOLD,
  row: { columns: 'id, lock_key, created_at', never: `id = ''`, rights: SESSION },
};

/** Which table or column is forbidden, or which column there is not. */
const LACKS = new Set([1142, 1143, 1054]);

/** Runs statements that do nothing, but fail where a column or a right is missing. @throws LockOptionsError */
async function probe(run: RunSql, role: TableRole, table: string): Promise<void> {
  const { columns, never, rights } = SHAPES[role];
  const [key] = never.split(' ') as [string];
  const update = rights === LEASE ? ` ON DUPLICATE KEY UPDATE ${key} = VALUES(${key})` : '';
  try {
    await run(`INSERT INTO ${table} (${columns}) SELECT ${columns} FROM ${table} AS present WHERE FALSE${update}`, []);
    await run(`DELETE FROM ${table} WHERE ${never}`, []);
  } catch (error) {
    if (!LACKS.has(errorNumber(error))) throw error;
    throw new LockOptionsError(
      `mysqlStore: the table ${table} cannot be used: ${(error as Error).message}. It must be as mysqlSchema() has it, and ` +
        `the user needs ${rights} on it.`,
    );
  }
}
