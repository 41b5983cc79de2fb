import { isLockError, LockErrorCode, LockStoreError } from '../../core/errors/index.js';
import type { LockTables } from '../../sql/table-names.js';
import type { SchemaFeature, ServerDdl, TableSet } from '../../sql/tables/declaration.js';
import { ensureTables, faultOf } from '../../sql/tables/ensure-tables.js';
import type { TableUser } from '../../sql/tables/table-errors.js';
import { notOpenError } from '../common/store-errors.js';
import type { RunSql, SqlPool, StatementLimits } from './pool/sql-connection.js';

interface SetupSettings extends StatementLimits {
  readonly tables: LockTables;
  readonly createTable: boolean;
  readonly address: string;
}

/** Where the tables are, and who uses them. */
export interface Location {
  /** The PostgreSQL schema or the MySQL database. */
  readonly schema: string;
  readonly role: string;
}

/** Calls `work` on a connection to the primary. */
export type UseConnection = (work: (run: RunSql) => Promise<void>) => Promise<void>;

/** Locates, creates, verifies and restores the tables of a lock store or a record store. */
export abstract class TableSetup<Settings extends SetupSettings = SetupSettings> {
  /** The function that has created the store, for error messages. */
  protected readonly callSite: string;
  /** The tables, without their schema. */
  protected readonly set: TableSet;
  #located: { readonly user: TableUser; readonly names: LockTables } | undefined;
  #isVerified = false;
  #repairing: Promise<void> | undefined;

  constructor(
    dialect: 'postgres' | 'mysql',
    private readonly ddl: ServerDdl,
    protected readonly settings: Settings,
    feature: Extract<SchemaFeature, 'locks' | 'records'>,
  ) {
    this.callSite = `${dialect}${feature === 'locks' ? 'Store' : 'Records'}`;
    this.set = { dialect, feature, tables: settings.tables };
  }

  /** Finds the schema of the tables. Rejects if the server is unsuitable. */
  protected abstract locate(run: RunSql): Promise<Location>;

  /** The quoted, qualified names. */
  get names(): LockTables {
    return this.#current.names;
  }

  /** @throws LockOptionsError when the server is unsuitable, or an object or a privilege is missing */
  async open(pool: SqlPool, use: UseConnection): Promise<void> {
    const { connectTimeout, commandTimeout, tables } = this.settings;
    const connection = await pool.connect(connectTimeout);
    try {
      const { schema, role } = await this.locate((text, params) => connection.query(text, params, commandTimeout));
      // Verified tables keep their schema, even if later connections select another.
      if (!this.#isVerified) {
        const quoted = Object.entries(tables).map(([key, name]) => [key, this.ddl.quote({ schema }, name as string)]);
        const user = { callSite: this.callSite, set: { ...this.set, schema }, role };
        this.#located = { user, names: Object.fromEntries(quoted) as LockTables };
      }
    } finally {
      connection.release();
    }
    await this.#ensure(use);
    this.#isVerified = true;
  }

  /**
   * Examines the tables after a statement has failed because of them, and creates missing ones if `createTable` is set.
   *
   * @returns whether the statement can be repeated
   * @throws LockStoreError that names the object and the fix
   */
  async repair(error: unknown, use: UseConnection): Promise<boolean> {
    const fault = faultOf(this.ddl, error);
    if (fault === undefined || !this.#isVerified) return false;
    try {
      await (this.#repairing ??= this.#ensure(use).finally(() => (this.#repairing = undefined)));
    } catch (problem) {
      if (!isLockError(problem, LockErrorCode.Options)) throw problem;
      // For a running application, this is an outage.
      throw new LockStoreError(problem.message, { retryable: false });
    }
    return fault === 'missing';
  }

  get #current() {
    if (this.#located === undefined) throw notOpenError(this.set.dialect);
    return this.#located;
  }

  #ensure(use: UseConnection): Promise<void> {
    const { user } = this.#current;
    return use((run) => ensureTables(this.ddl, async (text) => (await run(text, [])).rows, user, this.settings));
  }
}
