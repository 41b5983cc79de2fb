import { Deadline } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { readBoolean } from '../../../sql-access/results.js';
import type { SqlResult } from '../statement.js';

/** Reports that a connection leads to a replica or a demoted primary. */
export class NotPrimaryError extends Error {
  constructor() {
    super('This server is read-only: connect to the primary');
  }
}

/** The identity of a session that serves one of the store's connections and no other client. */
export interface SessionId {
  /** The process id or connection id. */
  readonly id: number;
  /** Tells the session from one with the same id after a restart or a failover. */
  readonly epoch: string;
}

/** The members that pg and mysql2 clients have in common. */
export interface PooledClient {
  on(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  removeListener(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  release(): void;
}

/** The pool that a connection reports to. */
export interface Lender {
  /** Called when the connection broke, timed out or turned out to be read-only, which may be true of the whole pool. */
  onFailure(cause: unknown): void;
  /** @param hasReplied whether the server has replied to a statement since the checkout */
  onReleased(hasReplied: boolean): void;
  /**
   * Called instead of {@link onReleased} when the connection cannot be reused.
   *
   * @param closed resolves when the client is closed
   * @param session the session, if it may outlive the client and can be terminated
   * @returns a promise that resolves when the session has ended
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
  /** Called once when the connection has ended, unless by {@link release} or {@link destroy}. */
  onEnded: (() => void) | undefined;
  /** `undefined` if the session cannot be terminated, as behind a pooler. */
  session: SessionId | undefined;
  /** Whether the pool has identified the session. Until then, no statement writes, so none needs to be cancelled. */
  isIdentified = false;
  /** A query whose column `read_only` says whether the server is a replica or a demoted primary. */
  protected abstract readonly readOnlyQuery: string;
  /** The reason why the connection can no longer be used. */
  #endReason: Error | undefined;
  #statement: PendingStatement | undefined;
  #hasReplied = false;
  /**
   * Whether its server is read-only. It is then not reused: after a failover, a new connection reaches the new primary.
   */
  #isStale = false;
  readonly #onEnd = (error?: unknown): void =>
    this.#fail((error as Error | undefined) ?? new Error('the connection was closed'));

  /**
   * Must be called in the same tick as the checkout, or an error of the client would have no listener.
   *
   * @param server the product and its address, for messages
   */
  constructor(
    readonly client: Client,
    private readonly server: string,
    private readonly lender: Lender,
  ) {
    client.on('error', this.#onEnd);
    client.on('end', this.#onEnd);
  }

  /** Whether the connection has failed, or was released or destroyed. */
  get isEnded(): boolean {
    return this.#endReason !== undefined;
  }

  /** Whether a statement is in flight. */
  get isBusy(): boolean {
    return this.#statement !== undefined;
  }

  /** Sends a statement. `done` may be called more than once. */
  protected abstract send(
    text: string,
    params: readonly unknown[],
    done: (error: unknown, reply?: Reply) => void,
  ): void;

  /** Parses the driver's reply. If it throws, the statement fails with that error. */
  protected abstract read(reply: Reply, text: string): SqlResult;

  /** Whether an error says that the server, or the session, is read-only. */
  protected abstract isReadOnly(error: unknown): boolean;

  /**
   * Whether the error of a statement means that the socket has failed, so that the server may still be executing it.
   */
  protected abstract isSocketError(error: unknown): boolean;

  /**
   * Destroys the client. Called after this connection's listeners have been removed.
   *
   * @param cancels whether a statement is in flight whose session cannot be terminated
   */
  protected abstract discard(cancels: boolean): Promise<void>;

  /**
   * Runs one statement. Rejects if it fails. Also rejects if there is no reply within `timeout` ms, and then destroys
   * the connection and stops the statement on the server.
   */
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

  /**
   * Verifies that the server is the primary. Rejects like {@link query}, and with {@link NotPrimaryError} if it is
   * read-only.
   */
  async verifyPrimary(timeout: number): Promise<void> {
    const { rows } = await this.query(this.readOnlyQuery, [], timeout);
    if (!readBoolean(rows[0]?.['read_only'], 'read_only')) return;
    const error = new NotPrimaryError();
    this.#markStale(error);
    throw error;
  }

  /** Returns the connection to its pool. */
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

  /** Closes the connection at once. */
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
    // Later errors are ignored. Without a listener, they would crash the process.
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
