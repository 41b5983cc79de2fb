import { systemClock, type LockMode, type StoreHold, type Timer } from '../../../core/contract/index.js';
import { KeyMap } from '../../../utils/key-map.js';
import type { SqlConnection } from '../sql.connection.js';
import type { RunnerSettings } from '../sql.runner.js';
import type { AskSession, SessionClaim, SessionDialect } from './session.dialect.js';

export interface SessionSettings extends RunnerSettings {
  /** As the option names it: `row`. */
  readonly mode: string;
  /** How often a session that holds something verifies that its server is the primary, and how long the reply may take, in ms. */
  readonly keepAlive: number;
  /** How many sessions holds and waits may take. */
  readonly maxConnections: number;
}

/** A lock that lives as long as its session. */
export class SessionHold implements StoreHold, SessionClaim {
  onLost?: (cause: unknown) => void;
  /** Until the session has ended or the key is released. */
  live = true;
  validUntil = Infinity;

  /** @param name what the server has for the key */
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

  /** The session has ended. */
  lose(cause: unknown): void {
    if (!this.live) return;
    this.live = false;
    this.validUntil = -Infinity;
    this.onLost?.(cause);
  }
}

/** One statement after the other on a connection; each may take `usual` ms, unless the call gives another timeout. */
export function asking(connection: SqlConnection, usual: number): AskSession {
  return (text, params = [], timeout = usual) => connection.query(text, params, timeout);
}

/** One session of ours: does one thing at a time, knows what it holds, and notifies its holds when it has ended. */
export class Session {
  /** By the name that the server has for the key. */
  readonly holds = new KeyMap<SessionHold>();
  /** Given away to one wait, or on its way out. */
  reserved = false;
  /** Set while it is verified because another session has failed. It takes no new locks meanwhile. */
  isSuspect = false;
  /** How many tries it was given for that have not ended: no wait may have it before they have. */
  tries = 0;
  /** The label that the server has of it. */
  label: string | undefined;
  /** What the server knows it by. */
  id: unknown;
  idleSince = 0;
  /** How many things it has to do. */
  load = 0;
  /** Why it has ended, if it has. */
  ended: { readonly cause: unknown } | undefined;
  onEnded: (() => void) | undefined;
  readonly #timeout: number;
  readonly #ask: AskSession;
  #tail: Promise<unknown> = Promise.resolve();
  #timer: Timer | undefined;

  constructor(
    private readonly connection: SqlConnection,
    private readonly dialect: SessionDialect,
    private readonly settings: SessionSettings,
  ) {
    connection.onEnded = (cause) => this.#end(cause);
    this.#timeout = Math.max(settings.commandTimeout, settings.keepAlive);
    this.#ask = asking(connection, this.#timeout);
  }

  get isEmpty(): boolean {
    return this.holds.size === 0 && this.load === 0 && this.tries === 0 && !this.reserved && !this.ended;
  }

  /**
   * Does `work` when its turn has come.
   *
   * The server may take longer for an answer than its caller waits: a slow answer must not cost the other locks of the
   * session, so that only the keep-alive's bound ends it.
   */
  run<T>(work: (ask: AskSession) => Promise<T>): Promise<T> {
    const start = (): Promise<T> => (this.ended ? Promise.reject(this.ended.cause) : work(this.#ask));
    this.load += 1;
    // At once where nothing is before it.
    const result = this.load === 1 ? start() : this.#tail.then(start);
    const done = (): void => {
      this.load -= 1;
    };
    this.#tail = result.then(done, done);
    return result;
  }

  /** Verifies the session every `keepAlive` while it holds something. Other replies do not count: a demoted primary sends them too. */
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

  /** Ends it at once. */
  destroy(cause: unknown): void {
    if (this.ended) return;
    this.connection.destroy();
    this.#end(cause);
  }

  /** Returns it to the pool as it was. It must hold nothing. */
  async release(): Promise<void> {
    this.reserved = true;
    try {
      await this.run((ask) => this.dialect.restore(ask, this.id));
    } catch (error) {
      this.destroy(error);
    }
    if (this.ended) return;
    this.ended = { cause: new Error('the session went back to its pool') };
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
