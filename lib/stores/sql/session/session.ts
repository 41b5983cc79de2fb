import { systemClock, type LockMode, type StoreHold, type Timer } from '../../../core/contract/index.js';
import { KeyMap } from '../../../utils/key-map.js';
import type { SessionId, SqlConnection, StatementLimits } from '../pool/sql-connection.js';
import type { SessionDialect, SessionQuery, SessionRequest } from './session-dialect.js';

export interface SessionSettings extends StatementLimits {
  /** The value of the `mode` option, such as `row`. */
  readonly mode: string;
  /** The interval and the timeout of the check that a session's server is still the primary, in ms. */
  readonly keepAlive: number;
  /** The maximum number of sessions for held locks and waits. */
  readonly maxConnections: number;
}

/** A lock that lives as long as its session. */
export class SessionHold implements StoreHold, SessionRequest {
  onLost?: (cause: unknown) => void;
  /** `true` until the session ends or the key is released. */
  live = true;
  validUntil = Infinity;

  /** @param name the server's name for the key */
  constructor(
    readonly key: string,
    readonly owner: string,
    readonly label: string,
    readonly mode: LockMode,
    readonly fence: bigint,
    readonly session: Session,
    readonly name: string,
    readonly release: () => Promise<boolean>,
  ) {}

  /** Marks the lock as lost because its session has ended. */
  lose(cause: unknown): void {
    if (!this.live) return;
    this.live = false;
    this.validUntil = -Infinity;
    this.onLost?.(cause);
  }
}

/** Returns a function that runs statements on `connection`, with a default timeout in ms. */
export function queryOn(connection: SqlConnection, defaultTimeout: number): SessionQuery {
  return (text, params = [], timeout = defaultTimeout) => connection.query(text, params, timeout);
}

/** A server session. It runs one operation at a time, tracks its locks, and notifies their holders when it ends. */
export class Session {
  /** The held locks, by the server's name for the key. */
  readonly holds = new KeyMap<SessionHold>();
  /** Whether the session is reserved for a wait, or is being returned to the pool. */
  reserved = false;
  /** Set while it is verified because another session has failed. It takes no new locks meanwhile. */
  isSuspect = false;
  /** The number of unfinished attempts assigned to the session. It cannot be used for a wait until this is 0. */
  attempts = 0;
  /** The label that was last set on the server. */
  label: string | undefined;
  /** The settings to restore when it returns to the pool. */
  savedSettings: unknown;
  idleSince = 0;
  /** The number of running and queued operations. */
  load = 0;
  /** The cause, once the session has ended. */
  ended: { readonly cause: unknown } | undefined;
  onEnded: (() => void) | undefined;
  readonly #timeout: number;
  readonly #query: SessionQuery;
  #tail: Promise<unknown> = Promise.resolve();
  #timer: Timer | undefined;

  constructor(
    readonly id: SessionId,
    private readonly connection: SqlConnection,
    private readonly dialect: SessionDialect,
    private readonly settings: SessionSettings,
  ) {
    connection.holdsLocks = true;
    connection.onEnded = (cause) => this.#end(cause);
    this.#timeout = Math.max(settings.commandTimeout, settings.keepAlive);
    this.#query = queryOn(connection, this.#timeout);
  }

  /** Once the session has ended: resolves when the server has released its locks. */
  get terminated(): Promise<void> {
    return this.connection.terminated ?? Promise.resolve();
  }

  get isEmpty(): boolean {
    return this.holds.size === 0 && this.load === 0 && this.attempts === 0 && !this.reserved && !this.ended;
  }

  /**
   * Runs `work` after the operations that are already queued.
   *
   * A statement may outlast its caller's timeout. Closing the session for one slow reply would lose its other locks, so
   * the statement timeout is at least `keepAlive`.
   */
  run<T>(work: (query: SessionQuery) => Promise<T>): Promise<T> {
    const start = (): Promise<T> => (this.ended ? Promise.reject(this.ended.cause) : work(this.#query));
    this.load += 1;
    // Starts synchronously if the queue is empty.
    const result = this.load === 1 ? start() : this.#tail.then(start);
    const done = (): void => {
      this.load -= 1;
    };
    this.#tail = result.then(done, done);
    return result;
  }

  /**
   * Verifies the session every `keepAlive` while it holds something. Other replies do not count: a demoted primary
   * sends them too.
   */
  watch(): void {
    if (this.#timer || this.holds.size === 0 || this.ended) return;
    this.#timer = systemClock.after(this.settings.keepAlive, () => {
      this.#timer = undefined;
      if (this.holds.size > 0) void this.verify().then(() => this.watch());
    });
  }

  /** Ends the session unless its server replies and is the primary. Never rejects. */
  verify(): Promise<void> {
    return this.run(() => this.verifyPrimary()).catch((error: unknown) => this.destroy(error));
  }

  /** Rejects unless the server is the primary. To be called within {@link run}. */
  verifyPrimary(): Promise<void> {
    return this.connection.verifyPrimary(this.#timeout);
  }

  /** Closes the session immediately. */
  destroy(cause: unknown): void {
    if (this.ended) return;
    this.connection.destroy();
    this.#end(cause);
  }

  /** Restores the session's settings and returns it to the pool. It must hold no locks. */
  async release(): Promise<void> {
    this.reserved = true;
    // No lock is at stake, so a shutdown need not wait for `keepAlive`.
    const query = queryOn(this.connection, this.settings.commandTimeout);
    try {
      await this.run(() => this.dialect.restore(query, this.savedSettings));
    } catch (error) {
      this.destroy(error);
    }
    if (this.ended) return;
    this.ended = { cause: new Error('the session was returned to its pool') };
    this.#timer?.cancel();
    this.connection.onEnded = undefined;
    this.connection.release();
  }

  #end(cause: unknown): void {
    if (this.ended) return;
    this.ended = { cause };
    this.#timer?.cancel();
    const holds = [...this.holds.values()];
    this.onEnded?.();
    for (const hold of holds) hold.lose(cause);
  }
}
