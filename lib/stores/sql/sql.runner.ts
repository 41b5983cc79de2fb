import type { LockError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { closedError } from '../shared/store-state.js';
import { READ_ONLY_RETRIES, type SqlPool, type SqlResult, type StatementLimits } from './sql.connection.js';
import { parameters, type Statement } from './statement.js';

export interface RunnerSettings extends StatementLimits {
  readonly createTable: boolean;
}

/** Classifies and converts the errors of a server. */
export interface ErrorDialect {
  readonly name: string;
  /** Whether the statement was rolled back by a conflict with another transaction, and can be retried. */
  isConflict(error: unknown): boolean;
  toLockError(error: unknown, address: string): LockError;
}

// Each conflict means that another statement made progress. Under a strict isolation level, many can occur in a row.
const MAX_ATTEMPTS = 20;

/** Runs single statements on any free connection, in autocommit mode and outside the application's transactions. */
export class SqlRunner<D extends ErrorDialect = ErrorDialect> {
  #closed = false;

  constructor(
    protected readonly dialect: D,
    protected readonly pool: SqlPool,
    protected readonly settings: RunnerSettings,
  ) {}

  close(): void {
    this.#closed = true;
  }

  run(statement: Statement, values: Readonly<Record<string, unknown>>): Promise<SqlResult> {
    return this.send(statement.text, parameters(statement, values));
  }

  /** @param again decides whether the statement is retried after an error */
  send(
    text: string,
    params: readonly unknown[],
    again: (error: unknown) => boolean | Promise<boolean> = (error) => this.mayRepeat(error),
  ): Promise<SqlResult> {
    return this.once(text, params).catch(async (error: unknown) => {
      for (let attempts = 1; attempts < MAX_ATTEMPTS; attempts += 1) {
        if (!(this.pool.isReadOnly(error) ? attempts <= READ_ONLY_RETRIES : await again(error))) break;
        try {
          return await this.once(text, params);
        } catch (next) {
          error = next;
        }
      }
      throw this.dialect.toLockError(error, this.pool.address);
    });
  }

  protected mayRepeat(error: unknown): boolean | Promise<boolean> {
    return this.dialect.isConflict(error);
  }

  protected checkOpen(): void {
    if (this.#closed) throw closedError(this.dialect.name);
  }

  protected once(text: string, params: readonly unknown[]): Promise<SqlResult> {
    return attempt(() => {
      this.checkOpen();
      return this.pool.run(text, params, this.settings);
    });
  }
}
