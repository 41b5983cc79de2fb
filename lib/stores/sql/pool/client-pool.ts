import { Socket } from 'node:net';
import { isPromise } from 'node:util/types';
import { Deadline, within } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { inBackground } from '../../../utils/async-context.js';
import { MAX_TIMEOUT_MS } from '../../../utils/clock.js';
import { WaitGroup } from '../../../utils/wait-group.js';
import { ConnectAttempts } from './connect-attempts.js';
import { ConnectionSlots, type Priority, type Turn } from './connection-slots.js';
import { connectListeners, type ConnectHooks } from './pool-template.js';
import {
  NotPrimaryError,
  type Lender,
  type PooledClient,
  type PooledConnection,
  type SessionId,
} from './pooled-connection.js';
import type { RunSql } from '../statement.js';
import { Reaper } from './reaper.js';

/** How long an idle connection has to reply when it is verified. A false alarm costs only a new connection. */
const VERIFY_TIMEOUT_MS = 2_000;

/**
 * How long a new connection waits to be identified once the pool has abandoned `poolSize` in a row at that step. Their
 * logins have succeeded, so a pooler is probably queueing their statements, and counts them until it has served them.
 */
const QUEUED_IDENTIFY_TIMEOUT_MS = 30_000;

/** The idle time before a TCP keep-alive. The system's default is two hours; a NAT gateway may wait only 4 minutes. */
const KEEP_ALIVE_DELAY_MS = 10_000;

/**
 * The idle time after which a pool closes its connections. A NAT gateway may forget one after 4 minutes, and a proxy in
 * between does not forward TCP keep-alives.
 */
export const MAX_IDLE_MS = 120_000;

/** Returns a driver's timeout for connecting, which ends after the store's. Without one, pg would wait forever. */
export function driverTimeout(connectTimeout: number): number {
  return Math.min(connectTimeout + 100, MAX_TIMEOUT_MS);
}

/** The listener and the start-up need few connections, and must not wait behind a backlog of calls. */
const DEFAULT_TURN: Turn = { priority: 'release' };

export interface PoolSettings {
  /** Host, port and database, for messages: never a user name or password. */
  readonly address: string;
  /** The size of the driver's pool. */
  readonly poolSize: number;
  /** The timeout for obtaining a connection, in ms. */
  readonly connectTimeout: number;
  /** The timeout of one statement, in ms. */
  readonly commandTimeout: number;
}

/** A request to the driver's pool. */
interface Checkout {
  readonly deadline: Deadline;
  readonly reject: (error: unknown) => void;
}

/**
 * Manages the store's own connection pool, which is created on first use.
 *
 * However its statements fail, the server has at most `poolSize + 1` of its sessions. Each connection takes one of
 * `poolSize` slots. If it is closed while a statement runs, its slot stays taken until the {@link Reaper} has
 * terminated the session, over the one further connection.
 *
 * Callers wait for an idle connection. The pool opens new ones in the background, when {@link ConnectAttempts} allows.
 */
export abstract class ClientPool<
  Pool = unknown,
  Client extends PooledClient = PooledClient,
  Connection extends PooledConnection<Client> = PooledConnection<Client>,
> {
  readonly address: string;
  protected pool: Pool | undefined;
  readonly #limits: PoolSettings;
  /** The product and its address, for messages. */
  readonly #server: string;
  readonly #slots: ConnectionSlots;
  readonly #reaper = new Reaper({
    terminate: (sessions) => this.#terminate(sessions),
    onUnreachable: () => this.#closed && this.#reaper.stop(),
  });
  readonly #attempts = new ConnectAttempts(() => this.#grow());
  /** The number of consecutive new connections that have timed out after their login. */
  #abandoned = 0;
  /** The new clients that are on their way to a waiting caller. */
  readonly #untried = new WeakSet<Client>();
  /** The connections that are checked out, and have not failed. */
  readonly #lent = new Set<Connection>();
  /** The discarded connections whose sessions may still exist. */
  readonly #terminations = new Set<Promise<void>>();
  /** The connections that are checked out, or whose sessions are being terminated. */
  readonly #inUse = new WaitGroup();
  /** Tracked here because a closing pool may never call back. */
  readonly #checkouts = new Set<Checkout>();
  /** The sessions of the clients that have been prepared; `undefined` for those that cannot be terminated. */
  readonly #sessions = new WeakMap<Client, SessionId | undefined>();
  /** The connect listeners of the application, as they run for each new client. */
  readonly #listeners = new WeakMap<Client, Promise<unknown>>();
  /** The open sockets, including those that the driver has ended and the server has not. */
  readonly #sockets = new Set<Socket>();
  #creating: Promise<Pool> | undefined;
  #closed = false;

  constructor(product: string, settings: PoolSettings) {
    const { address, poolSize } = settings;
    this.address = address;
    this.#limits = settings;
    this.#server = `${product} at ${address}`;
    this.#slots = new ConnectionSlots(poolSize, {
      hasIdle: () => this.idleCount(this.pool as Pool) > 0,
      onShortage: () => this.#grow(),
      timeoutError: (timeout) => {
        const isConnecting = this.#attempts.inFlight > 0 || this.#attempts.isFailing;
        return isConnecting ? this.#timeoutError(timeout) : this.#exhaustedError(timeout);
      },
    });
  }

  protected abstract create(): Promise<Pool>;
  protected abstract end(pool: Pool): Promise<void>;
  /** Checks out a client. `done` may be called more than once. */
  protected abstract checkOut(pool: Pool, done: (error: unknown, client?: Client) => void): void;
  /** Wraps a client. Called in the same tick as the checkout. */
  protected abstract open(client: Client, lender: Lender): Connection;
  /** Returns the socket of a client, if the driver exposes it. */
  protected abstract socketOf(client: Client): unknown;
  /** The number of connections that the pool would hand out at once. */
  protected abstract idleCount(pool: Pool): number;
  /** Whether an error of the driver says that the server, or the session, is read-only. */
  protected abstract isReadOnlyError(error: unknown): boolean;
  /** Whether an error is a timeout: the store's own, which is a `LockStoreError`, the driver's, or the socket's. */
  protected abstract isTimeout(error: unknown): boolean;
  /**
   * Asks the server for the identity of a new client's session. Returns `undefined` unless the client got the same id
   * in its handshake: behind a pooler, the session may serve another client by the time that it would be terminated.
   */
  protected abstract identify(run: RunSql, client: Client): Promise<SessionId | undefined>;
  /** Terminates sessions, and returns those that still exist. */
  protected abstract terminate(run: RunSql, sessions: readonly SessionId[]): Promise<readonly SessionId[]>;

  /** Checks out a connection. Rejects after `timeout` ms, not counting the time in a queue that moves. */
  async connect(timeout: number, turn = DEFAULT_TURN): Promise<Connection> {
    if (this.pool === undefined) await this.#ensurePool();
    if (turn.priority === 'renewal') this.#attempts.skipPause();
    let retryUntil: number | undefined;
    for (;;) {
      if (this.#isClosed()) throw this.#closedError();
      const connection = await this.#slots.take(turn, timeout, () =>
        this.#checkOut(this.#lender(turn.priority), timeout),
      );
      // An idle connection can close at any moment, and the driver then opens another.
      if (!connection.isIdentified) await this.#prepare(connection, timeout);
      if (this.#isClosed()) connection.release();
      if (!connection.isEnded) return connection;
      // The connection ended right after checkout; the next one may be healthy.
      retryUntil ??= performance.now() + timeout;
      if (performance.now() >= retryUntil) throw this.#timeoutError(timeout);
    }
  }

  /**
   * Resolves when no statement that has failed so far can still be executed, because its session has ended. Rejects if
   * that takes longer than the command timeout.
   */
  async terminated(): Promise<void> {
    if (this.#terminations.size === 0) return;
    await within(Promise.all(this.#terminations), this.#limits.commandTimeout, 'the termination of a session');
  }

  /**
   * Whether a read-only server has refused the statement. It had no effect, and the next connection may lead to a new
   * primary.
   */
  isReadOnly(error: unknown): boolean {
    return error instanceof NotPrimaryError || this.isReadOnlyError(error);
  }

  /** Closes the store's connections. The application's pool stays open. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#slots.rejectWaiters(this.#closedError(), 'termination');
    // The reaper may need a connection that is being prepared. Nobody else does.
    if (this.#terminations.size === 0) this.#destroyUnidentified();
    // A statement in flight may yet time out, and its session would outlive the process.
    await within(this.#inUse.idle(), 2 * this.#limits.commandTimeout, 'closing').catch(() => undefined);
    this.#reaper.stop();
    this.#slots.rejectWaiters(this.#closedError());
    this.#destroyUnidentified();
    for (const checkout of this.#checkouts) this.#giveUp(checkout, this.#closedError());
    const pool = await this.#creating?.catch(() => undefined);
    if (pool) await this.end(pool);
    // The drivers only half-close their sockets, so a stalled server would keep the process alive.
    for (const socket of this.#sockets) socket.unref();
  }

  /**
   * Registers a new client of the store's pool, and runs the listeners that the application's pool has for `event` on
   * it.
   */
  protected initialize(client: Client, hooks: ConnectHooks, event: string): void {
    const socket = this.socketOf(client);
    if (socket instanceof Socket) {
      // On the socket, because mysql2 does not apply its keep-alive options to one from the `stream` option.
      socket.setKeepAlive(true, KEEP_ALIVE_DELAY_MS);
      this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
    }
    const running = connectListeners(hooks, event).map(async (listener) => {
      const result = listener.call(hooks.template, client);
      // Not any thenable: the query object of mysql2 has a then() that throws.
      if (isPromise(result)) await result;
    });
    if (running.length === 0) return;
    const done = Promise.all(running);
    // Reported to the caller that takes the client.
    done.catch(() => undefined);
    this.#listeners.set(client, done);
  }

  #isClosed(): boolean {
    return this.#closed;
  }

  #destroyUnidentified(): void {
    for (const connection of this.#lent) if (!connection.isIdentified) connection.destroy();
  }

  #ensurePool(): Promise<Pool> {
    if (this.#closed) return Promise.reject(this.#closedError());
    this.#creating ??= this.create().then(
      (pool) => (this.pool = pool),
      (error: unknown) => {
        this.#creating = undefined;
        throw error;
      },
    );
    return this.#creating;
  }

  /** Returns the lender of a connection that has a slot. */
  #lender(priority: Priority): Lender {
    return {
      onFailure: () => this.#verifyIdle(),
      onReleased: (hasReplied) => this.#slots.free(priority, hasReplied),
      onDiscarded: (closed, session) => {
        const termination = closed
          .then(() => session && this.#reaper.reap(session))
          .then(() => {
            this.#terminations.delete(termination);
            this.#slots.free(priority, false);
          });
        this.#terminations.add(termination);
        return termination;
      },
    };
  }

  /** Starts an attempt to connect if callers wait for a connection, and the state of the server allows it. */
  #grow(): void {
    if (!this.#attempts.mayStart) return;
    const priority = this.#slots.takeForNewConnection(this.#attempts.inFlight);
    if (priority !== undefined) void inBackground(() => this.#addConnection(priority));
  }

  /** Opens and prepares a connection, and releases it to the most urgent caller. Never rejects. */
  async #addConnection(priority: Priority): Promise<void> {
    const { connectTimeout, commandTimeout, poolSize } = this.#limits;
    const end = performance.now() + connectTimeout;
    let connection: Connection | undefined;
    // A login must not extend the timeout of the waiting callers, because the server may still block their statements.
    const onReleased = (): void => this.#slots.free(priority, false, connection !== undefined);
    const queuedTimeout = this.#abandoned < poolSize ? 0 : QUEUED_IDENTIFY_TIMEOUT_MS;
    this.#attempts.onStart();
    try {
      connection = await this.#checkOut({ ...this.#lender(priority), onReleased }, connectTimeout);
      const timeout = Math.max(end - performance.now(), commandTimeout, queuedTimeout);
      if (!connection.isIdentified) await this.#prepare(connection, timeout);
    } catch (error) {
      if (connection && this.isTimeout(error)) this.#abandoned += 1;
      this.#failWaiters(error);
    }
    this.#attempts.onEnd();
    if (connection?.isEnded === false) {
      this.#abandoned = 0;
      if (this.#slots.demand > 0) this.#untried.add(connection.client);
      else this.#attempts.reset();
      connection.release();
    } else {
      this.#attempts.onFailure();
      this.#grow();
    }
  }

  /**
   * Passes the failure of a new connection to the callers that wait, unless a connection in use may yet serve them, as
   * when the server has reached its limit of connections.
   *
   * After a timeout, renewals wait for the next attempt. The server may have recovered since this one began, and a
   * renewal that fails is retried only after a sixth of its `ttl`.
   */
  #failWaiters(error: unknown): void {
    for (const connection of this.#lent) if (connection.isBusy) return;
    this.#slots.rejectWaiters(error, this.isTimeout(error) ? 'renewal' : undefined);
  }

  /** Checks out a client. Unless that succeeds, the slot is freed when the driver has given up too. */
  #checkOut(lender: Lender, timeout: number): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const end = performance.now() + timeout;
      const onLate = (): void => this.#giveUp(checkout, this.#timeoutError(timeout));
      const checkout: Checkout = { deadline: new Deadline(timeout, onLate), reject };
      let isCalled = false;
      this.#checkouts.add(checkout);
      const done = (error: unknown, client?: Client): void => {
        // A wrapper may both call back and return a promise.
        if (isCalled) return;
        isCalled = true;
        checkout.deadline.cancel();
        if (this.#checkouts.delete(checkout) && client !== undefined) {
          resolve(this.#lend(client, lender));
          return;
        }
        client?.release();
        lender.onReleased(false);
        // After a stall of the event loop, the driver's timer runs before the deadline, which first reads pending I/O.
        reject(this.isTimeout(error) && performance.now() >= end ? this.#timeoutError(timeout) : error);
      };
      try {
        this.checkOut(this.pool as Pool, done);
      } catch (error) {
        done(error);
      }
    });
  }

  /**
   * Wraps a client, and counts it as in use until it is released, or its session has ended.
   *
   * The first use of a new client decides whether its attempt has succeeded, because a read-only server, or a pooler
   * without a server, accepts every login.
   */
  #lend(client: Client, lender: Lender): Connection {
    const isFirstUse = this.#untried.delete(client);
    const connection = this.open(client, {
      onFailure: (cause) => {
        this.#lent.delete(connection);
        // A statement can time out on one locked row, which says nothing about the other callers.
        if (isFirstUse && !this.isTimeout(cause)) this.#failWaiters(cause);
        lender.onFailure(cause);
      },
      onReleased: (hasReplied) => {
        this.#lent.delete(connection);
        if (hasReplied) this.#attempts.onReply();
        if (isFirstUse) this.#attempts.reset();
        lender.onReleased(hasReplied);
        this.#inUse.done();
      },
      onDiscarded: (closed, session) => {
        this.#lent.delete(connection);
        if (isFirstUse) this.#attempts.onFailure();
        return lender.onDiscarded(closed, session).then(() => this.#inUse.done());
      },
    });
    connection.session = this.#sessions.get(client);
    connection.isIdentified = this.#sessions.has(client);
    this.#lent.add(connection);
    this.#inUse.add();
    return connection;
  }

  #giveUp(checkout: Checkout, error: LockStoreError): void {
    this.#checkouts.delete(checkout);
    checkout.deadline.cancel();
    checkout.reject(error);
  }

  /**
   * Waits for the connect listeners, which may select the schema or the role, and identifies the session. Destroys the
   * connection and rejects if a listener fails, if no statement works, or after `timeout` ms.
   */
  async #prepare(connection: Connection, timeout: number): Promise<void> {
    const { client } = connection;
    const end = performance.now() + timeout;
    const listeners = this.#listeners.get(client);
    try {
      if (listeners && !connection.isEnded) await within(listeners, timeout, 'a connect listener of the pool');
    } catch (error) {
      connection.destroy();
      throw error;
    }
    const run: RunSql = (text, params) => connection.query(text, params, end - performance.now());
    try {
      connection.session = await this.identify(run, client);
    } catch (error) {
      if (connection.isEnded) {
        // After a broken socket, the callers wait for another connection.
        if (this.isTimeout(error)) throw error;
        return;
      }
      // Tells a proxy that only lacks this statement from a pooler that has lost its server, and fails every one.
      await run('SELECT 1', []).catch(() => {
        connection.destroy();
        throw error;
      });
    }
    this.#sessions.set(client, connection.session);
    connection.isIdentified = true;
  }

  /** Runs without a slot. The driver's pool has room, because it no longer counts the connections of these sessions. */
  async #terminate(sessions: readonly SessionId[]): Promise<readonly SessionId[]> {
    const { connectTimeout, commandTimeout } = this.#limits;
    const priority = 'termination';
    const lender: Lender = {
      onFailure: () => undefined,
      // Its replies must not extend the timeout of callers, who may be waiting for sessions that do not end.
      onReleased: () => this.#slots.free(priority, false),
      // These statements never wait, so their session ends with its socket.
      onDiscarded: (closed) => closed,
    };
    const connection = await this.#slots.take({ priority }, connectTimeout, () =>
      this.#checkOut(lender, connectTimeout),
    );
    if (!connection.isIdentified) await this.#prepare(connection, connectTimeout);
    try {
      return await this.terminate((text, params) => connection.query(text, params, commandTimeout), sessions);
    } catch (error) {
      if (connection.isEnded) throw error;
      // The server has refused. Waiting for these sessions would take their slots out of use.
      return [];
    } finally {
      connection.release();
    }
  }

  /**
   * Takes all idle connections out of the pool at once, and returns those that reply and lead to the primary.
   *
   * A failover or a NAT gateway breaks all connections together, and finding that out with one call each would outlast
   * a lease. The next call need not wait for the result, because the connection that failed leaves room for a new one.
   */
  #verifyIdle(): void {
    const { pool } = this;
    if (pool === undefined || this.#closed) return;
    for (let left = this.idleCount(pool); left > 0 && this.#slots.tryTake('call'); left -= 1) {
      this.#verifyOne().catch(() => undefined);
    }
  }

  async #verifyOne(): Promise<void> {
    const lender = { ...this.#lender('call'), onFailure: () => undefined };
    const connection = await this.#checkOut(lender, VERIFY_TIMEOUT_MS);
    // The pool may have opened a new client, on which the connect listeners still run their statements.
    if (!connection.isIdentified) await this.#prepare(connection, VERIFY_TIMEOUT_MS);
    try {
      await connection.verifyPrimary(VERIFY_TIMEOUT_MS);
    } finally {
      connection.release();
    }
  }

  #timeoutError(timeout: number): LockStoreError {
    return new LockStoreError(`no connection to ${this.#server} within ${Math.round(timeout)} ms`);
  }

  #exhaustedError(timeout: number): LockStoreError {
    return new LockStoreError(
      `all ${this.#slots.size} connections of the store to ${this.#server} are in use: ` +
        `none became free within ${Math.round(timeout)} ms`,
    );
  }

  #closedError(): LockStoreError {
    return new LockStoreError(`the connections to ${this.address} were closed`, { retryable: false });
  }
}
