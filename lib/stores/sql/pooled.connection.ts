import { LockStoreError } from '../../core/errors/index.js';
import { clearDeadline, setDeadline, type Expirable } from '../shared/deadline.js';
import { readBoolean } from './read-value.js';
import { NotPrimaryError, type SqlConnection, type SqlResult } from './sql.connection.js';

/** The members that pg and mysql2 clients have in common. */
export interface PooledClient {
  on(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  removeListener(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  release(): void;
}

/** The caller of a statement, which receives its reply or its timeout. */
export interface StatementCaller extends Expirable {
  /** Called once, with the result or the error. */
  onReply(error: unknown, result?: SqlResult): void;
}

type Done<Reply> = (error: unknown, reply?: Reply) => void;

const RELEASED = new Error('the connection was returned to its pool');
const ignore = (): void => undefined;

/** A connection from checkout to release. It runs one statement at a time. */
export abstract class PooledConnection<Client extends PooledClient, Reply> implements SqlConnection {
  onEnded: ((cause: unknown) => void) | undefined;
  /** Called when the connection broke, timed out or turned out to be read-only, which may be true of the whole pool. */
  onFailure: (() => void) | undefined;
  /**
   * A query whose column `read_only` says whether the server is a replica or a demoted primary. It must work within a
   * transaction.
   */
  protected abstract readonly readOnlyQuery: string;
  /** The reason why the connection can no longer be used. */
  #endReason: Error | undefined;
  #caller: StatementCaller | undefined;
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
  ) {
    client.on('error', this.#onEnd);
    client.on('end', this.#onEnd);
  }

  /** Whether the connection has failed, or was released or destroyed. */
  get isEnded(): boolean {
    return this.#endReason !== undefined;
  }

  /** Sends a statement. `done` may be called more than once. */
  protected abstract send(text: string, params: readonly unknown[], done: Done<Reply>): void;

  /** Parses the driver's reply. If it throws, the statement fails with that error. */
  protected abstract read(reply: Reply, text: string): SqlResult;

  /** Whether an error says that the server, or the session, is read-only. */
  protected abstract isReadOnly(error: unknown): boolean;

  /** Destroys the client. Called after this connection's listeners have been removed. */
  protected abstract discard(): void;

  query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult> {
    return new Promise((resolve, reject) => {
      const onReply: StatementCaller['onReply'] = (error, result) => {
        if (result === undefined) reject(error);
        else resolve(result);
      };
      this.execute(text, params, timeout, { dueAt: Infinity, slot: 0, onReply, onLate: () => this.giveUp(timeout) });
    });
  }

  async verifyPrimary(timeout: number): Promise<void> {
    const { rows } = await this.query(this.readOnlyQuery, [], timeout);
    if (!readBoolean(rows[0]?.['read_only'], 'read_only')) return;
    this.#markStale();
    throw new NotPrimaryError();
  }

  /** Works like {@link query}, but reports to `caller` instead of allocating a promise. */
  execute(text: string, params: readonly unknown[], timeout: number, caller: StatementCaller): void {
    this.#caller = caller;
    try {
      if (this.#endReason !== undefined) throw this.#endReason;
      // Sent first, so that the bookkeeping overlaps with the round trip.
      this.send(text, params, (error, reply) => this.#settle(caller, text, error, reply));
    } catch (error) {
      this.#settle(caller, text, error);
    }
    if (this.#caller === caller) setDeadline(caller, timeout);
  }

  /** Fails the connection because no reply arrived within `timeout` ms. */
  giveUp(timeout: number): void {
    this.#fail(new LockStoreError(`${this.server} did not reply within ${Math.round(timeout)} ms`));
  }

  release(): void {
    if (this.#endReason !== undefined) return;
    if (this.#isStale) {
      this.destroy();
      return;
    }
    this.#detach(RELEASED);
    this.client.release();
  }

  destroy(): void {
    this.onEnded = undefined;
    this.#end(new Error('the connection was destroyed'));
  }

  #settle(caller: StatementCaller, text: string, error: unknown, reply?: Reply): void {
    // A wrapper may both call back and return a promise.
    if (this.#caller !== caller) return;
    this.#caller = undefined;
    clearDeadline(caller);
    if (error !== undefined && this.isReadOnly(error)) this.#markStale();
    let result: SqlResult | undefined;
    try {
      if (reply !== undefined) result = this.read(reply, text);
    } catch (problem) {
      error = problem;
    }
    caller.onReply(error, result);
  }

  #markStale(): void {
    this.#isStale = true;
    this.onFailure?.();
  }

  #fail(cause: Error): void {
    if (this.#endReason !== undefined) return;
    this.onFailure?.();
    this.#end(cause);
  }

  #end(cause: Error): void {
    if (this.#endReason !== undefined) return;
    this.#detach(cause);
    // Later errors are ignored. Without a listener, they would crash the process.
    this.client.on('error', ignore);
    this.discard();
    // The drivers discard their pending callbacks without calling them.
    if (this.#caller !== undefined) this.#settle(this.#caller, '', cause);
    this.onEnded?.(cause);
  }

  #detach(reason: Error): void {
    this.#endReason = reason;
    this.client.removeListener('error', this.#onEnd);
    this.client.removeListener('end', this.#onEnd);
  }
}
