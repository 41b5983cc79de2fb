import { isPromise } from 'node:util/types';
import { LockStoreError } from '../../core/errors/index.js';
import { within } from '../shared/bounded.js';
import { clearDeadline, setDeadline, type Expirable } from '../shared/deadline.js';
import { connectListeners, type PoolEvents } from './pool-template.js';
import type { StatementCaller } from './pooled.connection.js';
import {
  NotPrimaryError,
  type SqlConnection,
  type SqlPool,
  type SqlResult,
  type StatementLimits,
} from './sql.connection.js';

/** How long an idle connection has to reply when it is verified. A false alarm costs only a new connection. */
const VERIFY_TIMEOUT_MS = 2_000;

/** A connection that is checked out of its pool. */
interface CheckedOutConnection extends SqlConnection {
  readonly client: object;
  onFailure: (() => void) | undefined;
  execute(text: string, params: readonly unknown[], timeout: number, caller: StatementCaller): void;
  giveUp(timeout: number): void;
}

/** A caller that waits for a pooled connection. */
interface Checkout<Connection> extends Expirable {
  /** Whether the pool has called back. */
  called: boolean;
  /** Whether the connection is checked out for the first time, or is not initialized yet. */
  isNew: boolean;
  /** Called once, with a connection or an error. */
  take(error: unknown, connection?: Connection): void;
}

/** Manages the store's own connection pool, which is created on first use. */
export abstract class ClientPool<
  Pool,
  Client extends { release(): void },
  Connection extends CheckedOutConnection,
> implements SqlPool {
  protected pool: Pool | undefined;
  #creating: Promise<Pool> | undefined;
  #closed = false;
  /** Callers waiting for a connection. They are tracked here because a closing pool may never call them back. */
  readonly #waiting = new Set<Checkout<Connection>>();
  /** Clients that were checked out before. The server may close a new one at once, which shows only a tick later. */
  readonly #used = new WeakSet<Client>();
  /** Clients for which the application's connect listeners are still running, or have failed. */
  readonly #initializing = new WeakMap<object, Promise<void>>();
  readonly #onFailure = (): void => this.#verifyIdle();

  constructor(readonly address: string) {}

  /** @param taken a connection that is already checked out, to be tried first */
  abstract connect(timeout: number, taken?: Connection): Promise<Connection>;
  protected abstract create(): Promise<Pool>;
  protected abstract end(pool: Pool): Promise<void>;
  /** Checks out a client. `done` may be called more than once. */
  protected abstract checkOut(pool: Pool, done: (error: unknown, client?: Client) => void): void;
  /** Wraps a client. Called in the same tick as the checkout. */
  protected abstract open(client: Client): Connection;
  /** The number of connections that the pool would hand out at once. */
  protected abstract idleCount(pool: Pool): number;
  /** Whether an error of the driver says that the server, or the session, is read-only. */
  protected abstract isReadOnlyError(error: unknown): boolean;
  /** Whether the statement can be sent on a connection right after checkout, without the checks of {@link connect}. */
  abstract isReady(connection: Connection, text: string): boolean;
  /** Returns the number of connections if all are in use, and `undefined` otherwise. */
  abstract inUse(pool: Pool): number | undefined;
  /** Creates the error for a checkout timeout. @param inUse the result of {@link inUse} when the checkout began */
  abstract timeoutError(timeout: number, inUse: number | undefined): LockStoreError;

  async close(): Promise<void> {
    this.#closed = true;
    for (const checkout of this.#waiting) this.giveUp(checkout, this.#closedError());
    const pool = await this.#creating?.catch(() => undefined);
    if (pool) await this.end(pool);
  }

  run(text: string, params: readonly unknown[], limits: StatementLimits): Promise<SqlResult> {
    const { pool } = this;
    if (pool === undefined) return this.runOn(undefined, text, params, limits);
    return new Promise((resolve, reject) => {
      const call = new StatementCall(this, this.inUse(pool), text, params, limits, resolve, reject);
      this.#take(pool, limits.connectTimeout, call);
    });
  }

  /** @param taken a connection that is already checked out */
  async runOn(
    taken: Connection | undefined,
    text: string,
    params: readonly unknown[],
    { connectTimeout, commandTimeout }: StatementLimits,
  ): Promise<SqlResult> {
    const connection = await this.connect(connectTimeout, taken);
    try {
      return await connection.query(text, params, commandTimeout);
    } finally {
      connection.release();
    }
  }

  isReadOnly(error: unknown): boolean {
    return error instanceof NotPrimaryError || this.isReadOnlyError(error);
  }

  giveUp(checkout: Checkout<Connection>, error: LockStoreError): void {
    if (this.#waiting.delete(checkout)) checkout.take(error);
  }

  protected ensurePool(): Promise<Pool> {
    this.#creating ??= this.create().then(
      (pool) => (this.pool = pool),
      (error: unknown) => {
        this.#creating = undefined;
        throw error;
      },
    );
    return this.#creating;
  }

  /** Runs the listeners that the application's pool has for `event` on a new client of the store's pool. */
  protected initialize(client: Client, template: PoolEvents | undefined, event: string): void {
    const listeners = connectListeners(template, event);
    if (listeners.length === 0) return;
    const running = listeners.map(async (listener) => {
      const result = listener.call(template, client);
      // Not any thenable: the query object of mysql2 has a then() that throws.
      if (isPromise(result)) await result;
    });
    const done = Promise.all(running).then(() => void this.#initializing.delete(client));
    // Reported to the caller that takes the client.
    done.catch(() => undefined);
    this.#initializing.set(client, done);
  }

  /** Waits for the connect listeners, which may select the schema or the role. Destroys the connection if they fail. */
  protected async initialized(connection: Connection, timeout: number): Promise<void> {
    const running = this.#initializing.get(connection.client);
    if (running === undefined) return;
    try {
      await within(running, timeout, 'a connect listener of the pool');
    } catch (error) {
      connection.destroy();
      throw error;
    }
  }

  /** @param left the remainder of `timeout`, in ms */
  protected take(pool: Pool, timeout: number, left = timeout): Promise<Connection> {
    const inUse = this.inUse(pool);
    return new Promise((resolve, reject) => {
      const checkout: Checkout<Connection> = {
        dueAt: Infinity,
        slot: 0,
        called: false,
        isNew: true,
        take: (error, connection) => {
          clearDeadline(checkout);
          if (connection === undefined) reject(error);
          else resolve(connection);
        },
        onLate: () => this.giveUp(checkout, this.timeoutError(timeout, inUse)),
      };
      this.#take(pool, left, checkout);
    });
  }

  #take(pool: Pool, timeout: number, checkout: Checkout<Connection>): void {
    if (this.#closed) {
      checkout.take(this.#closedError());
      return;
    }
    this.#waiting.add(checkout);
    setDeadline(checkout, timeout);
    this.checkOut(pool, (error, client) => {
      // A wrapper may both call back and return a promise.
      if (checkout.called) return;
      checkout.called = true;
      // The caller has timed out, or the pool has closed.
      if (!this.#waiting.delete(checkout)) {
        client?.release();
      } else if (client === undefined) {
        checkout.take(error);
      } else {
        checkout.isNew = !this.#used.has(client) || this.#initializing.has(client);
        if (checkout.isNew) this.#used.add(client);
        const connection = this.open(client);
        connection.onFailure = this.#onFailure;
        checkout.take(undefined, connection);
      }
    });
  }

  /**
   * Takes all idle connections out of the pool at once, and returns those that reply and lead to the primary.
   *
   * A failover or a NAT gateway breaks all connections together, and finding that out with one call each would outlast
   * a lease. The next call need not wait for the result, because the connection that failed leaves room for a new one.
   */
  #verifyIdle(): void {
    const { pool } = this;
    if (pool === undefined) return;
    for (let left = this.idleCount(pool); left > 0; left -= 1) this.#verifyOne(pool).catch(() => undefined);
  }

  async #verifyOne(pool: Pool): Promise<void> {
    const connection = await this.take(pool, VERIFY_TIMEOUT_MS);
    connection.onFailure = undefined;
    try {
      await connection.verifyPrimary(VERIFY_TIMEOUT_MS);
    } finally {
      connection.release();
    }
  }

  #closedError(): LockStoreError {
    return new LockStoreError(`the connections to ${this.address} were closed`, { retryable: false });
  }
}

/** Tracks a statement from checkout to reply. It is a single object because every lock runs two statements. */
class StatementCall<Connection extends CheckedOutConnection> implements Checkout<Connection>, StatementCaller {
  dueAt = Infinity;
  slot = 0;
  called = false;
  isNew = true;
  #connection: Connection | undefined;

  constructor(
    private readonly pool: Pick<
      ClientPool<unknown, never, Connection>,
      'isReady' | 'runOn' | 'giveUp' | 'timeoutError'
    >,
    private readonly inUse: number | undefined,
    private readonly text: string,
    private readonly params: readonly unknown[],
    private readonly limits: StatementLimits,
    private readonly resolve: (result: SqlResult | Promise<SqlResult>) => void,
    private readonly reject: (error: unknown) => void,
  ) {}

  take(error: unknown, connection?: Connection): void {
    const { pool, text, params, limits } = this;
    if (connection !== undefined && !this.isNew && pool.isReady(connection, text)) {
      this.#connection = connection;
      connection.execute(text, params, limits.commandTimeout, this);
      return;
    }
    clearDeadline(this);
    if (connection === undefined) this.reject(error);
    else this.resolve(pool.runOn(connection, text, params, limits));
  }

  onReply(error: unknown, result?: SqlResult): void {
    this.#connection?.release();
    if (result === undefined) this.reject(error);
    else this.resolve(result);
  }

  onLate(): void {
    const { connectTimeout, commandTimeout } = this.limits;
    if (this.#connection !== undefined) this.#connection.giveUp(commandTimeout);
    else this.pool.giveUp(this, this.pool.timeoutError(connectTimeout, this.inUse));
  }
}
