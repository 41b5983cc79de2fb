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

/** The timeout for checking an idle connection. A false alarm costs only a new connection. */
const VERIFY_TIMEOUT_MS = 2_000;

/**
 * The longer timeout after `poolSize` connections in a row have logged in but timed out on their first statement. A
 * pooler is then probably queueing them, and abandoned ones still count against its limit.
 */
const QUEUED_IDENTIFY_TIMEOUT_MS = 30_000;

/** The system's default is two hours, but a NAT gateway may forget a connection after 4 minutes. */
const KEEP_ALIVE_DELAY_MS = 10_000;

/**
 * Idle connections are closed after this time. A proxy does not forward keep-alives, so a NAT gateway could still
 * forget them.
 */
export const MAX_IDLE_MS = 120_000;

/** Ends after the store's own timeout. Without one, pg would wait forever. */
export function driverTimeout(connectTimeout: number): number {
  return Math.min(connectTimeout + 100, MAX_TIMEOUT_MS);
}

/** The listener and the start-up need few connections, and must not wait behind a backlog of calls. */
const DEFAULT_TURN: Turn = { priority: 'release' };

export interface PoolSettings {
  /** Host, port and database, for messages: never credentials. */
  readonly address: string;
  readonly poolSize: number;
  readonly connectTimeout: number;
  readonly commandTimeout: number;
}

interface Checkout {
  readonly deadline: Deadline;
  readonly reject: (error: unknown) => void;
}

/**
 * Manages the store's own connection pool, which is created on first use.
 *
 * The server never has more than `poolSize + 1` of its sessions. A connection that is closed during a statement keeps
 * its slot until the {@link Reaper} has terminated the session, over the one extra connection. New connections are
 * opened in the background, when {@link ConnectAttempts} allows.
 */
export abstract class ClientPool<
  Pool = unknown,
  Client extends PooledClient = PooledClient,
  Connection extends PooledConnection<Client> = PooledConnection<Client>,
> {
  readonly address: string;
  protected pool: Pool | undefined;
  readonly #limits: PoolSettings;
  readonly #server: string;
  readonly #slots: ConnectionSlots;
  readonly #reaper = new Reaper({
    terminate: (sessions) => this.#terminate(sessions),
    onUnreachable: () => this.#closed && this.#reaper.stop(),
  });
  readonly #attempts = new ConnectAttempts(() => this.#grow());
  /** Consecutive new connections that have timed out after their login. */
  #abandoned = 0;
  /** New clients that have not yet served their first caller. */
  readonly #untried = new WeakSet<Client>();
  /** Checked-out connections that have not failed. */
  readonly #lent = new Set<Connection>();
  readonly #terminations = new Set<Promise<void>>();
  /** Counts connections until they are released, or their sessions have ended. */
  readonly #inUse = new WaitGroup();
  /** Tracked here because a closing pool may never call back. */
  readonly #checkouts = new Set<Checkout>();
  /** The prepared clients; `undefined` for a session that cannot be terminated. */
  readonly #sessions = new WeakMap<Client, SessionId | undefined>();
  /** The results of the application's connect listeners. */
  readonly #listeners = new WeakMap<Client, Promise<unknown>>();
  /** Includes sockets that only the driver has closed. */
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
  /** `done` may be called more than once. */
  protected abstract checkOut(pool: Pool, done: (error: unknown, client?: Client) => void): void;
  /** Called in the same tick as the checkout. */
  protected abstract open(client: Client, lender: Lender): Connection;
  protected abstract socketOf(client: Client): unknown;
  protected abstract idleCount(pool: Pool): number;
  protected abstract isReadOnlyError(error: unknown): boolean;
  /** Covers the timeouts of the store, the driver and the socket. */
  protected abstract isTimeout(error: unknown): boolean;
  /**
   * Returns `undefined` unless the session has the id from the client's handshake. Behind a pooler, it may serve
   * another client by the time that it would be terminated.
   */
  protected abstract identify(run: RunSql, client: Client): Promise<SessionId | undefined>;
  /** Terminates sessions, and returns those that still exist. */
  protected abstract terminate(run: RunSql, sessions: readonly SessionId[]): Promise<readonly SessionId[]>;

  /** Rejects after `timeout` ms, not counting the time in a queue that moves. */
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

  /** Resolves when no failed statement can still be executed, because its session has ended. */
  async terminated(): Promise<void> {
    if (this.#terminations.size === 0) return;
    await within(Promise.all(this.#terminations), this.#limits.commandTimeout, 'the termination of a session');
  }

  /** Whether a read-only server has refused the statement. The next connection may reach a new primary. */
  isReadOnly(error: unknown): boolean {
    return error instanceof NotPrimaryError || this.isReadOnlyError(error);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#slots.rejectWaiters(this.#closedError(), 'termination');
    // Only the reaper may still need a connection that is being prepared.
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

  /** Registers a new client, and runs the application's connect listeners on it. */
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

  #grow(): void {
    if (!this.#attempts.mayStart) return;
    const priority = this.#slots.takeForNewConnection(this.#attempts.inFlight);
    if (priority !== undefined) void inBackground(() => this.#addConnection(priority));
  }

  /** Opens a connection for the most urgent caller. Never rejects. */
  async #addConnection(priority: Priority): Promise<void> {
    const { connectTimeout, commandTimeout, poolSize } = this.#limits;
    const end = performance.now() + connectTimeout;
    let connection: Connection | undefined;
    // A login must not extend the callers' timeout, because the server may still block their statements.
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
   * Fails the waiting callers unless a busy connection may yet serve them, as at the server's connection limit.
   *
   * After a timeout, renewals wait for the next attempt. The server may have recovered, and a failed renewal is retried
   * only after a sixth of its `ttl`.
   */
  #failWaiters(error: unknown): void {
    for (const connection of this.#lent) if (connection.isBusy) return;
    this.#slots.rejectWaiters(error, this.isTimeout(error) ? 'renewal' : undefined);
  }

  /** After a timeout, the slot stays taken until the driver has given up too. */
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

  /** Waits for the connect listeners, which may select the schema or the role, and identifies the session. */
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
      // Distinguishes a proxy that rejects only this statement from a pooler that has lost its server.
      await run('SELECT 1', []).catch(() => {
        connection.destroy();
        throw error;
      });
    }
    this.#sessions.set(client, connection.session);
    connection.isIdentified = true;
  }

  /** Needs no slot, because the driver's pool no longer counts the connections of these sessions. */
  async #terminate(sessions: readonly SessionId[]): Promise<readonly SessionId[]> {
    const { connectTimeout, commandTimeout } = this.#limits;
    const priority = 'termination';
    const lender: Lender = {
      onFailure: () => undefined,
      // These replies must not extend the timeout of callers that wait for stuck sessions.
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
   * Checks all idle connections at once. A failover or a NAT gateway breaks them together, and discovering that one
   * call at a time would outlast a lease. The next call need not wait, because the failed connection leaves room for a
   * new one.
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
    // The pool may have opened a new client, whose connect listeners are still running.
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
