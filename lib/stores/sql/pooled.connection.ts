import { LockUnavailableError } from '../../core/errors/index.js';
import { clearDeadline, setDeadline, type Expirable } from '../shared/deadline.js';
import { readBoolean } from './read-value.js';
import { NotPrimaryError, type SqlConnection, type SqlResult } from './sql.connection.js';

/** What the clients of pg and of mysql2 have in common. */
export interface PooledClient {
  on(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  removeListener(event: 'error' | 'end', listener: (error?: unknown) => void): unknown;
  release(): void;
}

/** Who has sent a statement. */
export interface Asker extends Expirable {
  /** Called once, with the result or the error. */
  answer(error: unknown, result?: SqlResult): void;
}

type Done<Answer> = (error: unknown, answer?: Answer) => void;

const RELEASED = new Error('the connection went back to its pool');
const ignore = (): void => undefined;

/** One session, for as long as it is out of its pool. It does one thing at a time. */
export abstract class PooledConnection<Client extends PooledClient, Answer> implements SqlConnection {
  onEnded: ((cause: unknown) => void) | undefined;
  /** Called when the connection broke, timed out or turned out to be read-only, which may be true of the whole pool. */
  onFailure: (() => void) | undefined;
  /** A query whose column `read_only` says whether the server is a replica or a demoted primary. It must work within a transaction. */
  protected abstract readonly readOnlyQuery: string;
  /** Why nothing can be asked of it any more. */
  #over: Error | undefined;
  #asker: Asker | undefined;
  /** Whether its server takes no writes: after a failover, a new session leads to another one. */
  #isStale = false;
  readonly #onEnd = (error?: unknown): void =>
    this.#fail((error as Error | undefined) ?? new Error('the connection was closed'));

  /**
   * To be made in the turn in which the client comes: an error that comes with it would have no other listener.
   *
   * @param server with its address, for messages
   */
  constructor(
    readonly client: Client,
    private readonly server: string,
  ) {
    client.on('error', this.#onEnd);
    client.on('end', this.#onEnd);
  }

  /** Whether nothing can be asked of it any more. */
  get isOver(): boolean {
    return this.#over !== undefined;
  }

  /** Sends a statement. `done` may be called more than once. */
  protected abstract send(text: string, params: readonly unknown[], done: Done<Answer>): void;

  /** What the answer to a statement means. An error that it throws is the statement's. */
  protected abstract read(answer: Answer, text: string): SqlResult;

  /** Whether an error says that the server, or the session, is read-only. */
  protected abstract isReadOnly(error: unknown): boolean;

  /** Ends the client, which has no listeners of ours any more. */
  protected abstract discard(): void;

  query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult> {
    return new Promise((resolve, reject) => {
      const answer: Asker['answer'] = (error, result) => {
        if (result === undefined) reject(error);
        else resolve(result);
      };
      this.ask(text, params, timeout, { dueAt: Infinity, slot: 0, answer, onLate: () => this.giveUp(timeout) });
    });
  }

  async verifyPrimary(timeout: number): Promise<void> {
    const { rows } = await this.query(this.readOnlyQuery, [], timeout);
    if (!readBoolean(rows[0]?.['read_only'], 'read_only')) return;
    this.#markStale();
    throw new NotPrimaryError();
  }

  /** Like {@link query}, with one object for all that may come of it. */
  ask(text: string, params: readonly unknown[], timeout: number, asker: Asker): void {
    this.#asker = asker;
    try {
      if (this.#over !== undefined) throw this.#over;
      // First of all: the rest is done while the server works.
      this.send(text, params, (error, answer) => this.#settle(asker, text, error, answer));
    } catch (error) {
      this.#settle(asker, text, error);
    }
    if (this.#asker === asker) setDeadline(asker, timeout);
  }

  /** There was no answer within `timeout` ms. */
  giveUp(timeout: number): void {
    this.#fail(new LockUnavailableError(`${this.server} did not answer within ${Math.round(timeout)} ms`));
  }

  release(): void {
    if (this.#over !== undefined) return;
    if (this.#isStale) {
      this.destroy();
      return;
    }
    this.#detach(RELEASED);
    this.client.release();
  }

  destroy(): void {
    this.onEnded = undefined;
    this.#end(new Error('the connection was given up'));
  }

  #settle(asker: Asker, text: string, error: unknown, answer?: Answer): void {
    // A wrapper may call back and give a promise as well.
    if (this.#asker !== asker) return;
    this.#asker = undefined;
    clearDeadline(asker);
    if (error !== undefined && this.isReadOnly(error)) this.#markStale();
    let result: SqlResult | undefined;
    try {
      if (answer !== undefined) result = this.read(answer, text);
    } catch (problem) {
      error = problem;
    }
    asker.answer(error, result);
  }

  #markStale(): void {
    this.#isStale = true;
    this.onFailure?.();
  }

  #fail(cause: Error): void {
    if (this.#over !== undefined) return;
    this.onFailure?.();
    this.#end(cause);
  }

  #end(cause: Error): void {
    if (this.#over !== undefined) return;
    this.#detach(cause);
    // Errors that come later are ignored: without a listener an error would end the process.
    this.client.on('error', ignore);
    this.discard();
    // The clients drop their pending calls without an answer.
    if (this.#asker !== undefined) this.#settle(this.#asker, '', cause);
    this.onEnded?.(cause);
  }

  #detach(reason: Error): void {
    this.#over = reason;
    this.client.removeListener('error', this.#onEnd);
    this.client.removeListener('end', this.#onEnd);
  }
}
