import type { LockError } from '../../core/errors/index.js';
import {
  droppedError,
  READ_ONLY_RETRIES,
  type RunSql,
  type SqlPool,
  type SqlResult,
  type StatementLimits,
  type Turn,
} from './pool/sql-connection.js';
import { parameters, type Statement } from './statement.js';
import type { TableSetup, UseConnection } from './table-setup.js';

/** The tables of a store, and the errors of its server. */
export interface RunnerDialect {
  readonly name: string;
  readonly setup: TableSetup;
  /** Whether the statement was rolled back by a conflict with another transaction, and can be retried. */
  isConflict(error: unknown): boolean;
  toLockError(error: unknown, address: string): LockError;
}

// Each conflict means that another statement made progress. Under a strict isolation level, many can occur in a row.
const MAX_ATTEMPTS = 20;

/** Runs statements on any free connection, in autocommit mode and outside the application's transactions. */
export class SqlRunner {
  readonly #useForSetup: UseConnection = (work) =>
    this.use({ priority: 'release', isPatient: true }, work, (error) => this.dialect.isConflict(error));

  /** @param closed aborts when the store is closed */
  constructor(
    private readonly dialect: RunnerDialect,
    private readonly pool: SqlPool,
    private readonly settings: StatementLimits,
    private readonly closed: AbortSignal,
  ) {}

  /** Creates the tables if `createTable` is set, and verifies that they are usable. */
  async setUp(): Promise<void> {
    try {
      await this.dialect.setup.open(this.pool, this.#useForSetup);
    } catch (error) {
      throw this.dialect.toLockError(error, this.pool.address);
    }
  }

  run(turn: Turn, statement: Statement, values: Readonly<Record<string, unknown>>): Promise<SqlResult> {
    return this.use(turn, (run) => run(statement.text, parameters(statement, values)));
  }

  /** Returns a function that runs each statement with this turn. */
  sender(turn: Turn): RunSql {
    return (text, params) => this.use(turn, (run) => run(text, params));
  }

  /**
   * Calls `work` on a pooled connection, and repeats it if the server rolls its statement back or its tables had to be
   * restored. Rejects without calling it if the caller has gone.
   *
   * @param again decides whether `work` is repeated after an error
   */
  async use<T>(
    turn: Turn,
    work: (run: RunSql) => Promise<T>,
    again: (error: unknown) => boolean | Promise<boolean> = (error) => this.#mayRepeat(error),
  ): Promise<T> {
    const { connectTimeout, commandTimeout } = this.settings;
    for (let attempts = 1; ; attempts += 1) {
      try {
        this.closed.throwIfAborted();
        const connection = await this.pool.connect(connectTimeout, turn);
        try {
          if (turn.caller?.signal?.aborted) throw droppedError();
          return await work((text, params) => connection.query(text, params, commandTimeout));
        } finally {
          connection.release();
        }
      } catch (error) {
        const repeats = this.pool.isReadOnly(error) ? attempts <= READ_ONLY_RETRIES : await again(error);
        if (!repeats || attempts === MAX_ATTEMPTS) throw this.dialect.toLockError(error, this.pool.address);
      }
    }
  }

  #mayRepeat(error: unknown): boolean | Promise<boolean> {
    return this.dialect.isConflict(error) || this.dialect.setup.repair(error, this.#useForSetup);
  }
}
