import { systemClock, type AcquireRequest, type Timer } from '../../../core/contract/index.js';
import { isLockError } from '../../../core/errors/index.js';
import { KeyMap } from '../../../utils/key-map.js';
import { within } from '../../shared/bounded.js';
import type { SessionClaim, SessionDialect } from './session.dialect.js';
import { SessionHold, type Session, type SessionSettings } from './session.js';
import type { SessionPool } from './session.pool.js';

/** What this process holds, what it has asked for, and what of it is not settled yet. */
export class SessionLocks {
  readonly #byOwner = new Map<string, SessionHold>();
  /** Names for which a try is under way: two tries on one session would both succeed. */
  readonly #tries = new Map<string, Promise<unknown>>();
  /** Names that sessions of ours hold. */
  readonly #names = new KeyMap<SessionHold>();
  /** What must have ended before an owner is known to hold nothing, and whose it is. */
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

  /** One try that does not wait. `undefined`: somebody has it. */
  async tryLock(claim: SessionClaim): Promise<SessionHold | undefined> {
    const name = this.dialect.lockName(claim.key);
    // An earlier try of the same owner, whose answer was late, may still succeed: a second one would wait for the first.
    const before = (): Promise<unknown> | undefined => this.#tries.get(name) ?? this.#settledOf(claim.owner);
    for (let other = before(); other; other = before()) await other;
    const own = this.held(claim.owner);
    if (own) return own;
    const holder = this.#names.get(name);
    if (holder?.live && Math.min(holder.mode.limit, claim.mode.limit) === 1) return undefined;
    const trying = this.#try(claim, name);
    const done = (): unknown => this.#tries.delete(name);
    this.#tries.set(name, trying.then(done, done));
    return trying;
  }

  async #try(claim: SessionClaim, name: string): Promise<SessionHold | undefined> {
    for (let last = false; ; last = true) {
      const session = await this.sessions.forTry(name);
      const tried = this.#take(session, claim, name, 'tryLock');
      try {
        return await within(tried, this.settings.commandTimeout, `${this.dialect.name}: the try for a lock`);
      } catch (error) {
        // An idle session may have died long ago, as in a restart of the server: the next one is a new one.
        if (last || !session.ended || isLockError(error)) throw error;
        await within(this.sessions.reaper.reaped(session.id), this.settings.commandTimeout, 'the end of a session');
      }
    }
  }

  /** Waits in the server's queue until granted or until `signal` aborts. `undefined`: nothing is held, ask again. */
  async lock(request: AcquireRequest, signal: AbortSignal): Promise<SessionHold | undefined> {
    const name = this.dialect.lockName(request.key);
    const session = await this.sessions.forWait();
    if (signal.aborted) {
      this.sessions.free(session);
      throw signal.reason;
    }
    // The server forgets a session that has ended: what ends the session ends the wait.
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
    const unlocking = session.run(async (ask) => {
      // Somebody else may have got the name meanwhile, on this very session.
      if (session.holds.get(name) !== hold) return false;
      const unlocked = await this.dialect.unlock(ask, hold);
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

  /** Makes sure that the owner holds nothing and waits for nothing. */
  async abandon(owner: string): Promise<void> {
    for (let pass = 0; pass < 2; pass += 1) {
      await this.#settledOf(owner);
      const hold = this.held(owner);
      if (hold) await this.release(hold);
    }
  }

  /** Resolves when nothing that the owner has asked for can change what it holds; `undefined`: nothing can. */
  #settledOf(owner: string): Promise<unknown> | undefined {
    const unsettled: Promise<void>[] = [];
    for (const [settled, whose] of this.#unsettled) if (whose === owner) unsettled.push(settled);
    if (unsettled.length === 0) return undefined;
    return within(Promise.all(unsettled), this.settings.commandTimeout, 'what was asked for before');
  }

  /** The session has ended, and with it its holds. */
  ended(session: Session): void {
    for (const hold of session.holds.values()) this.#forget(hold);
  }

  #take(
    session: Session,
    claim: SessionClaim,
    name: string,
    how: 'tryLock' | 'lock',
  ): Promise<SessionHold | undefined> {
    const taken = session.run(async (ask) => {
      let fence: bigint | undefined;
      try {
        if (session.label !== claim.label) {
          // Once in the life of a session: all that a process takes has one label, unless two modules share a store.
          await this.dialect.introduce?.(ask, claim.label);
          session.label = claim.label;
        }
        fence = await this.dialect[how](ask, claim);
        // A demoted primary refuses to draw a token, but still reports its former holders.
        if (fence === undefined) await session.verifyPrimary();
      } catch (error) {
        // A session that holds other locks is worth a try; else its end is the surest way.
        if (session.holds.size === 0 || session.ended || this.sessions.pool.isReadOnly(error)) session.destroy(error);
        else await this.dialect.unlock(ask, claim).catch(() => session.destroy(error));
        throw error;
      }
      if (fence === undefined) return undefined;
      if (session.ended) throw session.ended.cause;
      const { key, owner, label, mode } = claim;
      const hold: SessionHold = new SessionHold(key, owner, label, mode, fence, session, name, () =>
        this.release(hold),
      );
      // Also when its caller has given up: it asks again as the same owner, or abandons it.
      session.holds.set(name, hold);
      this.#names.set(name, hold);
      this.#byOwner.set(owner, hold);
      return hold;
    });
    this.#track(claim.owner, taken, session, () => this.sessions.free(session));
    return taken;
  }

  #forget(hold: SessionHold): void {
    hold.session.holds.delete(hold.name);
    this.#byOwner.delete(hold.owner);
    if (this.#names.get(hold.name) === hold) this.#names.delete(hold.name);
  }

  /** @param over called as soon as `work` has ended, before the code that awaits it continues */
  #track(owner: string, work: Promise<unknown>, session: Session, over: () => void): void {
    const settled: Promise<void> = work.then(
      () => {
        over();
        this.#unsettled.delete(settled);
      },
      async () => {
        over();
        // Its locks are free when the server knows of its end as well.
        if (session.ended) await this.sessions.reaper.reaped(session.id);
        this.#unsettled.delete(settled);
      },
    );
    this.#unsettled.set(settled, owner);
  }
}

const FIRST_LOOK = 1;
// So long a request may take to reach the server's queue before its session counts as dead.
const PATIENCE = 5_000;
const MAX_PAUSE_WHILE_MISSING = 500;

/**
 * Looks, from another session, at one that waits in the server's queue and cannot be asked itself: reports who holds the key,
 * and ends the wait when the server does not know of it any more. Gives how to stop.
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

  const look = async (pause: number): Promise<void> => {
    let next = interval;
    try {
      const seen = await sessions.ask(async (ask) => {
        if (!(await dialect.isQueued(ask, session.id))) return undefined;
        missingSince = undefined;
        const holder = await dialect.inspect(ask, request.key);
        return { holder: holder && { label: holder.label } };
      });
      if (stopped) return;
      if (seen) request.onStatus({ kind: 'contended', ...seen });
      else {
        next = Math.min(2 * pause, next, MAX_PAUSE_WHILE_MISSING);
        missingSince ??= performance.now();
        if (performance.now() - missingSince > PATIENCE) {
          session.destroy(new Error('the server does not know of the wait any more'));
        }
      }
    } catch (cause) {
      if (stopped) return;
      request.onStatus({ kind: 'unreachable', cause: dialect.toLockError(cause, sessions.pool.address) });
    }
    timer = systemClock.after(next, () => void look(next));
  };

  void look(FIRST_LOOK);
  return () => {
    stopped = true;
    timer?.cancel();
  };
}
