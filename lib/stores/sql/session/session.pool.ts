import { setTimeout as sleep } from 'node:timers/promises';
import { LockUnavailableError, isLockError } from '../../../core/errors/index.js';
import { within } from '../../shared/bounded.js';
import { READ_ONLY_RETRIES, type SqlConnection, type SqlPool } from '../sql.connection.js';
import type { AskSession, SessionDialect } from './session.dialect.js';
import { asking, Session, type SessionSettings } from './session.js';

// An empty session stays warm for the next lock, and is back in its pool soon.
const LINGER = 1_000;
const MAX_TRIES = 3;

/** The sessions that holds and waits take, at most `maxConnections` of them. */
export class SessionPool {
  readonly reaper: Reaper;
  readonly #sessions = new Set<Session>();
  /** On their way back to the pool, of which they still take up a connection. */
  readonly #leaving = new Set<Promise<void>>();
  #opening = 0;
  #lingering: NodeJS.Timeout | undefined;

  constructor(
    private readonly dialect: SessionDialect,
    readonly pool: SqlPool,
    private readonly settings: SessionSettings,
    private readonly onEnded: (session: Session) => void,
  ) {
    this.reaper = new Reaper((id) =>
      this.#borrow((connection) => dialect.terminate(asking(connection, settings.commandTimeout), id)),
    );
  }

  /** A session on which to try for a lock, which does not hold it yet, until {@link free}. */
  forTry(name: string): Session | Promise<Session> {
    if (!this.dialect.shares) return this.forWait();
    const found = this.#findForTry(name);
    // At once: a wait that came before the try has begun would make it wait as well.
    return found ? sharedByTry(found) : this.#open().then(sharedByTry);
  }

  #findForTry(name: string): Session | undefined {
    const able = [...this.#sessions].filter(
      ({ reserved, isSuspect, ended, holds }) => !reserved && !isSuspect && !ended && !holds.has(name),
    );
    const idle = able.filter(({ load }) => load === 0);
    // One that holds something already: an empty one is what a wait needs.
    const best = idle.find(({ holds }) => holds.size > 0) ?? idle[0];
    if (best) return best;
    // Half of the sessions at the most carry locks side by side, so that waits find room.
    const room = this.#size < Math.max(1, Math.floor(this.settings.maxConnections / 2));
    const least = able.sort((a, b) => a.load - b.load)[0];
    return room ? undefined : least;
  }

  /** A session that does nothing else, until {@link free}. */
  async forWait(): Promise<Session> {
    for (const session of this.#sessions) {
      if (!session.isEmpty) continue;
      session.reserved = true;
      return session;
    }
    return this.#open();
  }

  /** The try or the wait that it was given to is over. */
  free(session: Session): void {
    if (session.reserved) session.reserved = false;
    else session.tries -= 1;
    this.idle(session);
  }

  /** It has one thing less to do, or to hold. */
  idle(session: Session): void {
    session.idleSince = performance.now();
    session.watch();
    this.#lingering ??= setTimeout(() => this.#releaseIdle(), LINGER).unref();
  }

  /** Runs `work` on a pooled connection to the primary. */
  async ask<T>(work: (ask: AskSession) => Promise<T>): Promise<T> {
    const { commandTimeout } = this.settings;
    for (let retries = 0; ; retries += 1) {
      try {
        return await this.#borrow(async (connection) => {
          await connection.verifyPrimary(commandTimeout);
          return work(asking(connection, commandTimeout));
        });
      } catch (error) {
        if (!this.pool.isReadOnly(error)) throw error;
        if (retries === 0) this.#onDemotion(error);
        if (retries === READ_ONLY_RETRIES) throw error;
      }
    }
  }

  /** Ends all sessions, and with them what they hold. */
  async close(cause: unknown): Promise<void> {
    clearTimeout(this.#lingering);
    const idle = [...this.#sessions].filter((session) => session.isEmpty);
    for (const session of this.#sessions) if (!idle.includes(session)) session.destroy(cause);
    await Promise.all(idle.map((session) => this.#release(session)));
    await this.reaper.close(this.settings.commandTimeout);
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
        throw new LockUnavailableError(
          `the ${this.dialect.name} store has all of its ${maxConnections} sessions in use (maxConnections): ` +
            'each lock that is held and each wait takes one',
        );
      }
      await leaving;
    }
    this.#opening += 1;
    try {
      for (let tries = 1; ; tries += 1) {
        try {
          return await this.#prepared();
        } catch (error) {
          // What lay idle in the pool may have died there: the next one is a new one.
          if (tries >= MAX_TRIES || isLockError(error)) throw error;
        }
      }
    } finally {
      this.#opening -= 1;
    }
  }

  async #prepared(): Promise<Session> {
    const connection = await this.pool.connect(this.settings.connectTimeout);
    const session = new Session(connection, this.dialect, this.settings);
    session.reserved = true;
    try {
      session.id = await this.dialect.prepare(asking(connection, this.settings.commandTimeout));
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
    // Whether the server knows of its end already is not sure: only then are its locks free.
    this.reaper.add(session.id);
    this.onEnded(session);
    if (this.pool.isReadOnly(session.ended?.cause)) this.#onDemotion(session.ended?.cause);
  }

  /** One connection has found a read-only server, and the sessions probably lead to the same one. */
  #onDemotion(cause: unknown): void {
    for (const session of this.#sessions) {
      if (session.isSuspect) continue;
      session.isSuspect = true;
      // A session that is queued on the server cannot be asked. It holds nothing, and its caller queues again.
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
      if (now - session.idleSince >= LINGER - 1) void this.#release(session);
      else this.#lingering ??= setTimeout(() => this.#releaseIdle(), LINGER / 2).unref();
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
  session.tries += 1;
  return session;
}

const FIRST_PAUSE = 50;
const LONGEST_PAUSE = 2_000;
// A server that could not be asked for so long has noticed by itself, by TCP's own keep-alive at the latest.
const GIVE_UP = 10 * 60_000;

/** Sees to it that the server ends the sessions that have ended here: it may be a while before it notices by itself. */
class Reaper {
  readonly #underWay = new Map<unknown, Promise<void>>();
  readonly #closing = new AbortController();

  constructor(private readonly terminate: (id: unknown) => Promise<void>) {}

  add(id: unknown): void {
    if (this.#underWay.has(id)) return;
    const reaped = this.#reap(id).finally(() => this.#underWay.delete(id));
    this.#underWay.set(id, reaped);
  }

  /** Resolves when the server has ended that session, or must have noticed by itself. */
  async reaped(id: unknown): Promise<void> {
    await this.#underWay.get(id);
  }

  /** One last try for all that is left. */
  async close(timeout: number): Promise<void> {
    this.#closing.abort();
    await within(Promise.all(this.#underWay.values()), timeout, 'the end of a session').catch(() => undefined);
  }

  async #reap(id: unknown): Promise<void> {
    const { signal } = this.#closing;
    const start = performance.now();
    for (let pause = FIRST_PAUSE; ; pause = Math.min(2 * pause, LONGEST_PAUSE)) {
      const last = signal.aborted || performance.now() - start > GIVE_UP;
      try {
        await this.terminate(id);
        return;
      } catch {
        if (last) return;
      }
      await sleep(pause, undefined, { signal, ref: false }).catch(() => undefined);
    }
  }
}
