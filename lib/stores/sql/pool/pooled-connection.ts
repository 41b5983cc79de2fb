import { Deadline } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { readBoolean } from '../../../sql-access/results.js';
import type { SqlResult } from '../statement.js';

export class NotPrimaryError extends Error {
  constructor() {
    super('This server is read-only: connect to the primary');
  }
}

/** A server session that serves only one of the store's connections. */
export interface SessionId {
  readonly id: number;
  /** Distinguishes sessions with the same id across a restart or a failover. */
  readonly epoch: string;
}

export interface PooledClient {
  on(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  removeListener(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  release(): void;
}

/** The pool that a connection reports to. */
export interface Lender {
  /** Called when the connection breaks, times out or is read-only, which may affect the whole pool. */
  onFailure(cause: unknown): void;
  onReleased(hasReplied: boolean): void;
  /**
   * Replaces {@link onReleased} for a connection that cannot be reused. Resolves when the session has ended.
   *
   * @param session set if it may outlive the client and can be terminated
   */
  onDiscarded(closed: Promise<void>, session: SessionId | undefined): Promise<void>;
}

interface PendingStatement {
  readonly deadline: Deadline;
  readonly resolve: (result: SqlResult) => void;
  readonly reject: (error: unknown) => void;
}

const RELEASED = new Error('the connection was returned to its pool');
const ignore = (): void => undefined;

/** A connection from checkout to release. It runs one statement at a time. */
export abstract class PooledConnection<Client extends PooledClient, Reply = unknown> {
  /** Called when the connection fails, but not by {@link release} or {@link destroy}. */
  onEnded: (() => void) | undefined;
  /** `undefined` if the session cannot be terminated, as behind a pooler. */
  session: SessionId | undefined;
  /** Until the session is identified, no statement writes, so none needs to be cancelled. */
  isIdentified = false;
  /** Selects the column `read_only`. */
  protected abstract readonly readOnlyQuery: string;
  #endReason: Error | undefined;
  #statement: PendingStatement | undefined;
  #hasReplied = false;
  /** A read-only connection is not reused, because a new one may reach the new primary. */
  #isStale = false;
  readonly #onEnd = (error?: unknown): void =>
    this.#fail((error as Error | undefined) ?? new Error('the connection was closed'));

  /** Must run in the same tick as the checkout, or an error of the client would have no listener. */
  constructor(
    readonly client: Client,
    private readonly server: string,
    private readonly lender: Lender,
  ) {
    client.on('error', this.#onEnd);
    client.on('end', this.#onEnd);
  }

  get isEnded(): boolean {
    return this.#endReason !== undefined;
  }

  get isBusy(): boolean {
    return this.#statement !== undefined;
  }

  /** `done` may be called more than once. */
  protected abstract send(
    text: string,
    params: readonly unknown[],
    done: (error: unknown, reply?: Reply) => void,
  ): void;

  protected abstract read(reply: Reply, text: string): SqlResult;

  protected abstract isReadOnly(error: unknown): boolean;

  /** Whether the socket has failed, so that the server may still be executing the statement. */
  protected abstract isSocketError(error: unknown): boolean;

  /** @param cancels whether a statement is in flight whose session cannot be terminated */
  protected abstract discard(cancels: boolean): Promise<void>;

  /** After `timeout` ms, destroys the connection and stops the statement on the server. */
  query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult> {
    return new Promise((resolve, reject) => {
      if (this.#endReason !== undefined) throw this.#endReason;
      const onLate = (): void =>
        this.#fail(new LockStoreError(`${this.server} did not reply within ${Math.round(timeout)} ms`));
      const statement = (this.#statement = { deadline: new Deadline(timeout, onLate), resolve, reject });
      try {
        this.send(text, params, (error, reply) => this.#onReply(statement, text, error, reply));
      } catch (error) {
        this.#takeStatement()?.reject(error);
      }
    });
  }

  async verifyPrimary(timeout: number): Promise<void> {
    const { rows } = await this.query(this.readOnlyQuery, [], timeout);
    if (!readBoolean(rows[0]?.['read_only'], 'read_only')) return;
    const error = new NotPrimaryError();
    this.#markStale(error);
    throw error;
  }

  release(): void {
    if (this.#endReason !== undefined) return;
    if (this.#isStale) {
      this.destroy();
      return;
    }
    this.#detach(RELEASED);
    this.client.release();
    this.lender.onReleased(this.#hasReplied);
  }

  destroy(): void {
    this.onEnded = undefined;
    this.#end(new Error('the connection was destroyed'));
  }

  #onReply(statement: PendingStatement, text: string, error: unknown, reply?: Reply): void {
    // A wrapper may both call back and return a promise.
    if (this.#statement !== statement) return;
    if (reply === undefined && this.isSocketError(error)) {
      this.#fail(error as Error);
      return;
    }
    this.#takeStatement();
    this.#hasReplied = true;
    if (reply === undefined) {
      if (this.isReadOnly(error)) this.#markStale(error);
      statement.reject(error);
      return;
    }
    try {
      statement.resolve(this.read(reply, text));
    } catch (problem) {
      statement.reject(problem);
    }
  }

  #takeStatement(): PendingStatement | undefined {
    const statement = this.#statement;
    this.#statement = undefined;
    statement?.deadline.cancel();
    return statement;
  }

  #markStale(cause: unknown): void {
    this.#isStale = true;
    this.lender.onFailure(cause);
  }

  #fail(cause: Error): void {
    if (this.#endReason !== undefined) return;
    this.lender.onFailure(cause);
    this.#end(cause);
  }

  #end(cause: Error): void {
    if (this.#endReason !== undefined) return;
    this.#detach(cause);
    // Without a listener, a later error would crash the process.
    this.client.on('error', ignore);
    const statement = this.#takeStatement();
    // An idle session ends with its socket, but one that runs a statement may not notice.
    const session = statement && this.session;
    const cancels = statement !== undefined && session === undefined && this.isIdentified;
    // Nobody awaits the clean-up, so a rejection would crash the process.
    const closed = this.discard(cancels).catch(ignore);
    void this.lender.onDiscarded(closed, session);
    statement?.reject(cause);
    this.onEnded?.();
  }

  #detach(reason: Error): void {
    this.#endReason = reason;
    this.client.removeListener('error', this.#onEnd);
    this.client.removeListener('end', this.#onEnd);
  }
}
