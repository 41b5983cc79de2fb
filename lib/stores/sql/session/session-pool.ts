import { isLockError, LockStoreError } from '../../../core/errors/index.js';
import { READ_ONLY_RETRIES, type SqlConnection, type SqlPool } from '../pool/sql-connection.js';
import type { SessionDialect, SessionQuery } from './session-dialect.js';
import { queryOn, Session, type SessionSettings } from './session.js';

// An unused session is kept briefly for the next lock before it returns to the pool.
const LINGER_MS = 1_000;
const MAX_ATTEMPTS = 3;

/** Manages the sessions that hold or wait for locks, up to `maxConnections`. */
export class SessionPool {
  readonly #sessions = new Set<Session>();
  /** Sessions that are being returned to the pool, and still occupy a connection. */
  readonly #leaving = new Set<Promise<void>>();
  #opening = 0;
  #lingering: NodeJS.Timeout | undefined;

  constructor(
    private readonly dialect: SessionDialect,
    readonly pool: SqlPool,
    private readonly settings: SessionSettings,
    private readonly onEnded: (session: Session) => void,
  ) {}

  /** Returns a session that does not hold `name`, for a non-blocking attempt. Call {@link free} afterwards. */
  forTry(name: string): Session | Promise<Session> {
    if (!this.dialect.shares) return this.forWait();
    const found = this.#findForTry(name);
    // Marked synchronously: otherwise a wait could take the session first, and block the attempt.
    return found ? sharedByTry(found) : this.#open().then(sharedByTry);
  }

  #findForTry(name: string): Session | undefined {
    const able = [...this.#sessions].filter(
      ({ reserved, isSuspect, ended, holds }) => !reserved && !isSuspect && !ended && !holds.has(name),
    );
    const idle = able.filter(({ load }) => load === 0);
    // Prefers a session that already holds locks, because waits need the empty ones.
    const best = idle.find(({ holds }) => holds.size > 0) ?? idle[0];
    if (best) return best;
    // Opens sessions only up to half of the limit, to leave room for waits.
    const room = this.#size < Math.max(1, Math.floor(this.settings.maxConnections / 2));
    const least = able.sort((a, b) => a.load - b.load)[0];
    return room ? undefined : least;
  }

  /** Reserves a session exclusively for a wait. Call {@link free} afterwards. */
  async forWait(): Promise<Session> {
    for (const session of this.#sessions) {
      if (!session.isEmpty) continue;
      session.reserved = true;
      return session;
    }
    return this.#open();
  }

  /** Frees a session after its attempt or wait has ended. */
  free(session: Session): void {
    if (session.reserved) session.reserved = false;
    else session.attempts -= 1;
    this.idle(session);
  }

  /** Schedules the session's keep-alive and idle checks after one of its operations has ended. */
  idle(session: Session): void {
    session.idleSince = performance.now();
    session.watch();
    this.#lingering ??= setTimeout(() => this.#releaseIdle(), LINGER_MS).unref();
  }

  /** Runs `work` on a pooled connection to the primary. */
  async withPrimary<T>(work: (query: SessionQuery) => Promise<T>): Promise<T> {
    const { commandTimeout } = this.settings;
    for (let retries = 0; ; retries += 1) {
      try {
        return await this.#borrow(async (connection) => {
          await connection.verifyPrimary(commandTimeout);
          return work(queryOn(connection, commandTimeout));
        });
      } catch (error) {
        if (!this.pool.isReadOnly(error)) throw error;
        if (retries === 0) this.#onDemotion(error);
        if (retries === READ_ONLY_RETRIES) throw error;
      }
    }
  }

  /** Closes all sessions, which releases their locks. */
  async close(cause: unknown): Promise<void> {
    clearTimeout(this.#lingering);
    const idle = [...this.#sessions].filter((session) => session.isEmpty);
    for (const session of this.#sessions) if (!idle.includes(session)) session.destroy(cause);
    await Promise.all(idle.map((session) => this.#release(session)));
  }

  get #size(): number {
    return this.#sessions.size + this.#opening;
  }

  async #borrow<T>(work: (connection: SqlConnection) => Promise<T>): Promise<T> {
    const connection = await this.pool.connect(this.settings.connectTimeout);
    try {
      return await work(connection);
    } finally {
      connection.release();
    }
  }

  async #open(): Promise<Session> {
    const { maxConnections } = this.settings;
    while (this.#size >= maxConnections) {
      const [leaving] = this.#leaving;
      if (leaving === undefined) {
        throw new LockStoreError(
          `the ${this.dialect.name} store has all of its ${maxConnections} sessions in use (maxConnections): ` +
            'held locks and waits each need a session. Raise maxConnections',
        );
      }
      await leaving;
    }
    this.#opening += 1;
    try {
      for (let attempts = 1; ; attempts += 1) {
        const connection = await this.pool.connect(this.settings.connectTimeout);
        try {
          return await this.#prepared(connection);
        } catch (error) {
          // The connection may have died while it was idle in the pool, so retry with another.
          if (attempts >= MAX_ATTEMPTS || isLockError(error)) throw error;
        }
      }
    } finally {
      this.#opening -= 1;
    }
  }

  async #prepared(connection: SqlConnection): Promise<Session> {
    if (connection.session === undefined) {
      connection.destroy();
      throw new Error('the server did not identify the session, which is needed to hold locks on it');
    }
    const session = new Session(connection.session, connection, this.dialect, this.settings);
    session.reserved = true;
    try {
      session.savedSettings = await this.dialect.prepare(queryOn(connection, this.settings.commandTimeout));
    } catch (error) {
      session.destroy(error);
      throw error;
    }
    if (session.ended) throw session.ended.cause;
    this.#sessions.add(session);
    session.onEnded = () => this.#ended(session);
    return session;
  }

  #ended(session: Session): void {
    this.#sessions.delete(session);
    this.onEnded(session);
    if (this.pool.isReadOnly(session.ended?.cause)) this.#onDemotion(session.ended?.cause);
  }

  /** One connection has found a read-only server, and the sessions probably lead to the same one. */
  #onDemotion(cause: unknown): void {
    for (const session of this.#sessions) {
      if (session.isSuspect) continue;
      session.isSuspect = true;
      // A session that is queued on the server cannot be verified. It holds nothing, so it is closed and its caller
      // queues again.
      if (session.reserved && session.holds.size === 0) session.destroy(cause);
      else {
        void session.verify().then(() => {
          session.isSuspect = false;
          this.idle(session);
        });
      }
    }
  }

  #releaseIdle(): void {
    this.#lingering = undefined;
    const now = performance.now();
    for (const session of this.#sessions) {
      if (!session.isEmpty) continue;
      if (now - session.idleSince >= LINGER_MS - 1) void this.#release(session);
      else this.#lingering ??= setTimeout(() => this.#releaseIdle(), LINGER_MS / 2).unref();
    }
  }

  #release(session: Session): Promise<void> {
    const leaving = session.release().then(() => {
      this.#sessions.delete(session);
      this.#leaving.delete(leaving);
    });
    this.#leaving.add(leaving);
    return leaving;
  }
}

function sharedByTry(session: Session): Session {
  session.reserved = false;
  session.attempts += 1;
  return session;
}
