import { systemClock, type AcquireRequest, type Timer } from '../../../core/contract/index.js';
import { isLockError } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import { KeyMap } from '../../../utils/key-map.js';
import { within } from '../../common/deadline.js';
import { requireWanted } from '../sql-runner.js';
import type { SessionDialect } from './session-dialect.js';
import type { SessionPool } from './session-pool.js';
import { SessionHold, type Session, type SessionSettings } from './session.js';

/** The delay between polls while a session has not appeared in the server's queue. */
const ARRIVAL_BACKOFF = { initial: 2, max: 500 };
// A session that is missing from the server's queue for this long is considered dead.
const QUEUE_ARRIVAL_TIMEOUT_MS = 5_000;

/** Tracks the session locks of this process: those that are held, and the operations in flight. */
export class SessionLocks {
  readonly #byOwner = new Map<string, SessionHold>();
  /**
   * Attempts in flight, by lock name. Session locks are reentrant, so two attempts on one session would both succeed.
   */
  readonly #attempts = new Map<string, Promise<unknown>>();
  /** Held locks, by lock name. */
  readonly #names = new KeyMap<SessionHold>();
  /** Operations in flight, with their owners. An owner is known to hold nothing only after these have settled. */
  readonly #unsettled = new Map<Promise<void>, string>();

  constructor(
    private readonly dialect: SessionDialect,
    private readonly sessions: SessionPool,
    private readonly settings: SessionSettings,
  ) {}

  held(owner: string): SessionHold | undefined {
    const hold = this.#byOwner.get(owner);
    return hold?.live ? hold : undefined;
  }

  /** Makes one attempt without waiting. Returns `undefined` if another owner holds the key. */
  async tryLock(request: AcquireRequest): Promise<SessionHold | undefined> {
    const name = this.dialect.lockName(request.key);
    // An earlier attempt of the same owner may have timed out and still succeed. A second attempt would then wait for
    // it.
    const before = (): Promise<unknown> | undefined => this.#attempts.get(name) ?? this.#settledOf(request.owner);
    for (let other = before(); other; other = before()) await other;
    const own = this.held(request.owner);
    if (own) return own;
    const holder = this.#names.get(name);
    if (holder?.live && Math.min(holder.mode.limit, request.mode.limit) === 1) return undefined;
    const trying = this.#try(request, name);
    const done = (): unknown => this.#attempts.delete(name);
    this.#attempts.set(name, trying.then(done, done));
    return trying;
  }

  async #try(request: AcquireRequest, name: string): Promise<SessionHold | undefined> {
    for (let last = false; ; last = true) {
      const session = await this.sessions.forTry(name);
      const tried = this.#take(session, request, name, 'tryLock');
      try {
        return await within(tried, this.settings.commandTimeout, `${this.dialect.name}: the attempt to acquire a lock`);
      } catch (error) {
        // An idle session may have died unnoticed, for example in a server restart. The retry uses another session.
        if (last || !session.ended || isLockError(error)) throw error;
        await within(session.terminated, this.settings.commandTimeout, 'the termination of a session');
      }
    }
  }

  /**
   * Waits in the server's queue until the lock is granted or `signal` aborts. `undefined` means that the caller must
   * retry.
   */
  async lock(request: AcquireRequest, signal: AbortSignal): Promise<SessionHold | undefined> {
    const name = this.dialect.lockName(request.key);
    const session = await this.sessions.forWait();
    if (signal.aborted) {
      this.sessions.free(session);
      throw signal.reason;
    }
    // Closing the session removes it from the server's queue, which cancels the wait.
    const abort = (): void => session.destroy(signal.reason);
    signal.addEventListener('abort', abort, { once: true });
    const taken = this.#take(session, request, name, 'lock');
    const stopWatching = watchQueue(session, request, this.dialect, this.sessions, this.settings.keepAlive);
    try {
      return await taken;
    } finally {
      stopWatching();
      signal.removeEventListener('abort', abort);
    }
  }

  async release(hold: SessionHold): Promise<boolean> {
    const { owner, session, name } = hold;
    if (this.held(owner) !== hold) return false;
    const unlocking = session.run(async (query) => {
      // Another owner may have acquired the name on this same session meanwhile.
      if (session.holds.get(name) !== hold) return false;
      const unlocked = await this.dialect.unlock(query, hold);
      hold.live = false;
      this.#forget(hold);
      return unlocked;
    });
    const released = unlocking.catch((error: unknown) => {
      session.destroy(error);
      if (this.dialect.endedByServer(error)) return false;
      throw error;
    });
    this.#track(owner, released, session, () => this.sessions.idle(session));
    return within(released, this.settings.commandTimeout, `${this.dialect.name}: the release of a lock`);
  }

  /** Ensures that the owner neither holds nor waits for a lock. */
  async abandon(owner: string): Promise<void> {
    for (let pass = 0; pass < 2; pass += 1) {
      await this.#settledOf(owner);
      const hold = this.held(owner);
      if (hold) await this.release(hold);
    }
  }

  /** Returns a promise for the owner's operations in flight, or `undefined` if there are none. */
  #settledOf(owner: string): Promise<unknown> | undefined {
    const unsettled: Promise<void>[] = [];
    for (const [settled, whose] of this.#unsettled) if (whose === owner) unsettled.push(settled);
    if (unsettled.length === 0) return undefined;
    return within(Promise.all(unsettled), this.settings.commandTimeout, 'an earlier request for the same lock');
  }

  /** Forgets the locks of a session that has ended. */
  ended(session: Session): void {
    for (const hold of session.holds.values()) this.#forget(hold);
  }

  #take(
    session: Session,
    request: AcquireRequest,
    name: string,
    how: 'tryLock' | 'lock',
  ): Promise<SessionHold | undefined> {
    const isQueued = session.load > 0;
    const taken = session.run(async (query) => {
      if (isQueued) requireWanted(request);
      // An attempt that has timed out may have won meanwhile. The server would grant the name twice, and one release
      // would leave it held.
      if (session.holds.has(name)) return undefined;
      let fence: bigint | undefined;
      try {
        if (session.label !== request.label) {
          // Runs once per session, because all locks of a process have the same label unless two modules share a store.
          await this.dialect.setLabel?.(query, request.label);
          session.label = request.label;
        }
        fence = await this.dialect[how](query, request);
        // A demoted primary refuses to issue a token, but still reports its former holders.
        if (fence === undefined) await session.verifyPrimary();
      } catch (error) {
        // The key may have been acquired. Closing the session is the surest release, but would also drop its other
        // locks.
        if (session.holds.size === 0 || session.ended || this.sessions.pool.isReadOnly(error)) session.destroy(error);
        else await this.dialect.unlock(query, request).catch(() => session.destroy(error));
        throw error;
      }
      if (fence === undefined) return undefined;
      if (session.ended) throw session.ended.cause;
      const { key, owner, label, mode } = request;
      const hold: SessionHold = new SessionHold(key, owner, label, mode, fence, session, name, () =>
        this.release(hold),
      );
      // Recorded even if the caller has timed out, because it then retries as the same owner or abandons the lock.
      session.holds.set(name, hold);
      this.#names.set(name, hold);
      this.#byOwner.set(owner, hold);
      return hold;
    });
    this.#track(request.owner, taken, session, () => this.sessions.free(session));
    return taken;
  }

  #forget(hold: SessionHold): void {
    hold.session.holds.delete(hold.name);
    this.#byOwner.delete(hold.owner);
    if (this.#names.get(hold.name) === hold) this.#names.delete(hold.name);
  }

  /** @param onSettled called as soon as `work` has settled, before the code that awaits it continues */
  #track(owner: string, work: Promise<unknown>, session: Session, onSettled: () => void): void {
    const settled: Promise<void> = work.then(
      () => {
        onSettled();
        this.#unsettled.delete(settled);
      },
      async () => {
        onSettled();
        // The session's locks are released only when the server has terminated it too.
        if (session.ended) await session.terminated;
        this.#unsettled.delete(settled);
      },
    );
    this.#unsettled.set(settled, owner);
  }
}

/**
 * Polls, from another connection, the state of a session that is blocked in the server's queue. Reports the key's
 * holder, and aborts the wait if the session is no longer queued. Returns a function that stops the polling.
 */
function watchQueue(
  session: Session,
  request: AcquireRequest,
  dialect: SessionDialect,
  sessions: SessionPool,
  interval: number,
): () => void {
  let timer: Timer | undefined;
  let stopped = false;
  let missingSince: number | undefined;

  const poll = async (polls: number): Promise<void> => {
    let next = interval;
    try {
      const seen = await sessions.withPrimary(async (query) => {
        if (!(await dialect.isQueued(query, session.id))) return undefined;
        missingSince = undefined;
        const holder = await dialect.inspect(query, request.key);
        return { holder: holder && { label: holder.label } };
      });
      if (stopped) return;
      if (seen) request.onStatus({ kind: 'contended', ...seen });
      else {
        next = Math.min(backoff(polls, ARRIVAL_BACKOFF), interval);
        missingSince ??= performance.now();
        if (performance.now() - missingSince > QUEUE_ARRIVAL_TIMEOUT_MS) {
          session.destroy(new Error('the session is no longer in the lock queue of the server'));
        }
      }
    } catch (cause) {
      if (stopped) return;
      request.onStatus({ kind: 'unreachable', cause: dialect.toLockError(cause, sessions.pool.address) });
    }
    timer = systemClock.after(next, () => void poll(polls + 1));
  };

  void poll(0);
  return () => {
    stopped = true;
    timer?.cancel();
  };
}
