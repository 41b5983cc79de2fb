import type { LockError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { closedError } from '../shared/store-state.js';
import { READ_ONLY_RETRIES, type SqlPool, type SqlResult, type StatementLimits } from './sql.connection.js';
import { parameters, type Statement } from './statement.js';

export interface RunnerSettings extends StatementLimits {
  readonly createTable: boolean;
}

/** What a server's errors mean. */
export interface ErrorDialect {
  readonly name: string;
  /** The server undid the statement because of others': it may be sent again. */
  isConflict(error: unknown): boolean;
  toLockError(error: unknown, address: string): LockError;
}

// A conflict means that another statement got on: under a strict isolation level many may meet.
const MAX_TRIES = 20;

/** Runs single statements on whichever session is free: each commits by itself, and none belongs to a caller's transaction. */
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

  /** @param again whether the same statement may be sent again after that error */
  send(
    text: string,
    params: readonly unknown[],
    again: (error: unknown) => boolean | Promise<boolean> = (error) => this.mayRepeat(error),
  ): Promise<SqlResult> {
    return this.once(text, params).catch(async (error: unknown) => {
      for (let tries = 1; tries < MAX_TRIES; tries += 1) {
        if (!(this.pool.isReadOnly(error) ? tries <= READ_ONLY_RETRIES : await again(error))) break;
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
