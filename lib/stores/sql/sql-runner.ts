import { isLockError, LockErrorCode, LockStoreError } from '../../core/errors/index.js';
import type { LockTables } from '../../sql-access/table-names.js';
import { ensureTables, faultOf } from '../../sql-access/tables/ensure-tables.js';
import type { TableUser } from '../../sql-access/tables/table-errors.js';
import { checkRisks, crashRisk } from '../common/data-loss.js';
import { checkRecreation } from './dropped-tables.js';
import { droppedError, type Turn } from './pool/connection-slots.js';
import type { SqlDatabase } from './sql-database.js';
import { parameters, type RunSql, type SqlResult, type Statement } from './statement.js';
import { VERBATIM, type TextCodec } from './text-codec.js';

const READ_ONLY_RETRIES = 2;
// Each conflict means that another statement made progress. Under a strict isolation level, many can occur in a row.
const MAX_ATTEMPTS = 20;

/** Sets up a store's tables, and runs its statements in autocommit mode on any free connection. */
export class SqlRunner {
  warnings: readonly string[] = [];
  codec: TextCodec = VERBATIM;
  #verified: TableUser | undefined;
  #repairing: Promise<void> | undefined;

  constructor(
    private readonly database: SqlDatabase,
    private readonly feature: 'locks' | 'records',
    private readonly closed: AbortSignal,
    private readonly warn: (warning: string) => void,
  ) {}

  get description(): string {
    const { ddl, pool } = this.database;
    const set = this.#verified?.set;
    return set ? `${pool.address}, table ${ddl.quote(set, set.tables.lock)}` : pool.address;
  }

  /** Locates, creates and verifies the tables, and returns their quoted, qualified names. */
  async setUp(): Promise<LockTables> {
    const { database } = this;
    const user = await this.#locate().catch((error: unknown) => {
      throw database.toLockError(error, database.pool.address);
    });
    await this.#ensureTables(user);
    this.#verified = user;
    const quoted = Object.entries(user.set.tables).map(([key, name]) => [
      key,
      database.ddl.quote(user.set, name as string),
    ]);
    return Object.fromEntries(quoted) as LockTables;
  }

  async close(): Promise<void> {
    this.database.listener?.close();
    await this.database.pool.close();
  }

  run(turn: Turn, statement: Statement, values: Readonly<Record<string, unknown>>): Promise<SqlResult> {
    return this.use(turn, (run) => run(statement.text, parameters(statement, values)));
  }

  /** Calls `work` on a pooled connection. By default, repeats it after a conflict, or once its tables are restored. */
  async use<T>(
    turn: Turn,
    work: (run: RunSql) => Promise<T>,
    again: (error: unknown) => boolean | Promise<boolean> = (error) => this.#mayRepeat(error),
  ): Promise<T> {
    const { pool, settings } = this.database;
    const { connectTimeout, commandTimeout } = settings;
    for (let attempts = 1; ; attempts += 1) {
      try {
        this.closed.throwIfAborted();
        const connection = await pool.connect(connectTimeout, turn);
        try {
          if (turn.signal?.aborted) throw droppedError();
          return await work((text, params) => connection.query(text, params, commandTimeout));
        } finally {
          connection.release();
        }
      } catch (error) {
        const repeats = pool.isReadOnly(error) ? attempts <= READ_ONLY_RETRIES : await again(error);
        if (!repeats || attempts === MAX_ATTEMPTS) throw this.database.toLockError(error, pool.address);
      }
    }
  }

  #mayRepeat(error: unknown): boolean | Promise<boolean> {
    return this.database.isConflict(error) || this.#repair(error);
  }

  async #locate(): Promise<TableUser> {
    const { database, feature } = this;
    const { connectTimeout, commandTimeout, tables } = database.settings;
    const callSite = `${database.name}${feature === 'locks' ? 'Store' : 'Records'}`;
    const set = { dialect: database.name, feature, tables };
    const connection = await database.pool.connect(connectTimeout);
    try {
      const run: RunSql = (text, params) => connection.query(text, params, commandTimeout);
      const { schema, role, lossySettings, codec = VERBATIM } = await database.locate(run, { callSite, set });
      this.codec = codec;
      const risks = lossySettings.map((lossy) =>
        crashRisk(`${database.name} at ${database.pool.address}`, feature, lossy),
      );
      this.warnings = checkRisks(risks, database.settings, callSite);
      return { callSite, set: { ...set, schema }, role };
    } catch (error) {
      // The next attempt needs a new connection, because the address may lead to another server by then.
      connection.destroy();
      throw error;
    } finally {
      connection.release();
    }
  }

  #ensureTables(user: TableUser): Promise<void> {
    const { database } = this;
    const beforeCreate =
      this.#verified &&
      ((names: readonly string[], description: string) => {
        const warning = checkRecreation(user, { names, description }, database.settings);
        return () => this.warn(warning);
      });
    return this.use(
      { priority: 'release' },
      (run) =>
        ensureTables(database.ddl, async (text) => (await run(text, [])).rows, user, database.settings, beforeCreate),
      (error) => database.isConflict(error),
    );
  }

  /** Restores missing tables if it may, and returns whether the failed statement can be repeated. */
  async #repair(error: unknown): Promise<boolean> {
    const fault = faultOf(this.database.ddl, error);
    if (fault === undefined || this.#verified === undefined) return false;
    try {
      await (this.#repairing ??= this.#ensureTables(this.#verified).finally(() => (this.#repairing = undefined)));
    } catch (problem) {
      if (!isLockError(problem, LockErrorCode.Options)) throw problem;
      // For a running application, this is an outage.
      const { message, cause } = this.database.toLockError(error, this.database.pool.address);
      throw new LockStoreError(`${message}. ${problem.message}`, { cause, retryable: false });
    }
    return fault === 'missing';
  }
}
