import { isPromise } from 'node:util/types';
import { LockUnavailableError } from '../../core/errors/index.js';
import { within } from '../shared/bounded.js';
import { clearDeadline, setDeadline, type Expirable } from '../shared/deadline.js';
import { connectListeners, type PoolEvents } from './pool-template.js';
import type { Asker } from './pooled.connection.js';
import {
  NotPrimaryError,
  type SqlConnection,
  type SqlPool,
  type SqlResult,
  type StatementLimits,
} from './sql.connection.js';

/** How long an idle connection has to reply when it is verified. A false alarm costs only a new connection. */
const VERIFY_TIMEOUT_MS = 2_000;

/** A session that is out of its pool. */
interface TakenConnection extends SqlConnection {
  readonly client: object;
  onFailure: (() => void) | undefined;
  ask(text: string, params: readonly unknown[], timeout: number, asker: Asker): void;
  giveUp(timeout: number): void;
}

/** Who waits for a session. */
interface Taker<Connection> extends Expirable {
  /** Whether the pool has called back. */
  called: boolean;
  /** Whether the session is taken for the first time, or is not initialized yet. */
  isNew: boolean;
  /** Called once, with a session or the error. */
  take(error: unknown, connection?: Connection): void;
}

/** Where the sessions come from: the store's own pool, which is created at first use. */
export abstract class ClientPool<
  Pool,
  Client extends { release(): void },
  Connection extends TakenConnection,
> implements SqlPool {
  protected pool: Pool | undefined;
  #making: Promise<Pool> | undefined;
  #closed = false;
  /** A pool that ends may forget those who wait for one of its clients. */
  readonly #waiting = new Set<Taker<Connection>>();
  /** A server may end a session in the moment in which it is there, which is known a turn later. */
  readonly #proven = new WeakSet<Client>();
  /** Clients for which the application's connect listeners are still running, or have failed. */
  readonly #initializing = new WeakMap<object, Promise<void>>();
  readonly #onFailure = (): void => this.#verifyIdle();

  constructor(readonly address: string) {}

  /** @param taken a session that is taken already, to begin with */
  abstract connect(timeout: number, taken?: Connection): Promise<Connection>;
  protected abstract make(): Promise<Pool>;
  protected abstract end(pool: Pool): Promise<void>;
  /** Asks for a client. `done` may be called more than once. */
  protected abstract ask(pool: Pool, done: (error: unknown, client?: Client) => void): void;
  /** Called in the turn in which the client comes. */
  protected abstract open(client: Client): Connection;
  /** The number of connections that the pool would hand out at once. */
  protected abstract idleCount(pool: Pool): number;
  /** Whether an error of the driver says that the server, or the session, is read-only. */
  protected abstract isReadOnlyError(error: unknown): boolean;
  /** Whether the statement can be sent on a session that was just taken without what {@link connect} does first. */
  abstract isReady(connection: Connection, text: string): boolean;
  /** How many sessions there are, if all are in use. */
  abstract inUse(pool: Pool): number | undefined;
  /** The error when no session came within `timeout` ms. @param inUse what {@link inUse} gave when it was asked for */
  abstract lateError(timeout: number, inUse: number | undefined): LockUnavailableError;

  async close(): Promise<void> {
    this.#closed = true;
    for (const taker of this.#waiting) this.giveUp(taker, this.#closedError());
    const pool = await this.#making?.catch(() => undefined);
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

  /** @param taken a session that is taken already */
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

  giveUp(taker: Taker<Connection>, error: LockUnavailableError): void {
    if (this.#waiting.delete(taker)) taker.take(error);
  }

  protected made(): Promise<Pool> {
    this.#making ??= this.make().then(
      (pool) => (this.pool = pool),
      (error: unknown) => {
        this.#making = undefined;
        throw error;
      },
    );
    return this.#making;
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

  /** @param left ms that are left of `timeout` */
  protected take(pool: Pool, timeout: number, left = timeout): Promise<Connection> {
    const inUse = this.inUse(pool);
    return new Promise((resolve, reject) => {
      const taker: Taker<Connection> = {
        dueAt: Infinity,
        slot: 0,
        called: false,
        isNew: true,
        take: (error, connection) => {
          clearDeadline(taker);
          if (connection === undefined) reject(error);
          else resolve(connection);
        },
        onLate: () => this.giveUp(taker, this.lateError(timeout, inUse)),
      };
      this.#take(pool, left, taker);
    });
  }

  #take(pool: Pool, timeout: number, taker: Taker<Connection>): void {
    if (this.#closed) {
      taker.take(this.#closedError());
      return;
    }
    this.#waiting.add(taker);
    setDeadline(taker, timeout);
    this.ask(pool, (error, client) => {
      // A wrapper may call back and give a promise as well.
      if (taker.called) return;
      taker.called = true;
      // Nobody waits for it any more.
      if (!this.#waiting.delete(taker)) {
        client?.release();
      } else if (client === undefined) {
        taker.take(error);
      } else {
        taker.isNew = !this.#proven.has(client) || this.#initializing.has(client);
        if (taker.isNew) this.#proven.add(client);
        const connection = this.open(client);
        connection.onFailure = this.#onFailure;
        taker.take(undefined, connection);
      }
    });
  }

  /**
   * Takes all idle connections out of the pool at once, and returns those that reply and lead to the primary.
   *
   * A failover or a NAT gateway breaks all connections together, and finding that out with one call each would outlast a lease. The next call
   * need not wait for the result, because the connection that failed leaves room for a new one.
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

  #closedError(): LockUnavailableError {
    return new LockUnavailableError(`the connections to ${this.address} were closed`, { retryable: false });
  }
}

/** A statement on its way, from the wait for a session to its answer: one object, since every lock makes two of them. */
class StatementCall<Connection extends TakenConnection> implements Taker<Connection>, Asker {
  dueAt = Infinity;
  slot = 0;
  called = false;
  isNew = true;
  #connection: Connection | undefined;

  constructor(
    private readonly pool: Pick<ClientPool<unknown, never, Connection>, 'isReady' | 'runOn' | 'giveUp' | 'lateError'>,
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
      connection.ask(text, params, limits.commandTimeout, this);
      return;
    }
    clearDeadline(this);
    if (connection === undefined) this.reject(error);
    else this.resolve(pool.runOn(connection, text, params, limits));
  }

  answer(error: unknown, result?: SqlResult): void {
    this.#connection?.release();
    if (result === undefined) this.reject(error);
    else this.resolve(result);
  }

  onLate(): void {
    const { connectTimeout, commandTimeout } = this.limits;
    if (this.#connection !== undefined) this.#connection.giveUp(commandTimeout);
    else this.pool.giveUp(this, this.pool.lateError(connectTimeout, this.inUse));
  }
}
