import { systemClock } from '../../../core/contract/index.js';
import { inBackground } from '../../../utils/async-context.js';
import { backoff } from '../../../utils/backoff.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import type { SessionId } from './pooled-connection.js';

/** A terminated session usually ends within the first delay. */
const BACKOFF = { initial: 5, max: 250 };
/** After this time, the server has detected the disconnect itself, at the latest through TCP keep-alive. */
const GIVE_UP_AFTER_MS = 10 * 60_000;

interface ReaperHost {
  /** Returns the sessions that still exist. Rejects if the server is unreachable. */
  terminate(sessions: readonly SessionId[]): Promise<readonly SessionId[]>;
  onUnreachable(): void;
}

/**
 * Terminates the sessions of connections that were closed locally. A session that waits for a lock, a standby or the
 * disk does not notice that its socket has closed: it keeps its locks, counts against `max_connections`, and executes
 * its statement later.
 */
export class Reaper {
  readonly #pending = new Map<SessionId, { readonly until: number; readonly resolve: () => void }>();
  #isRunning = false;
  #isStopped = false;
  #retries = 0;
  readonly #pause = new WakeSignal();

  constructor(private readonly host: ReaperHost) {}

  /** Resolves when the server no longer has the session. Never rejects. */
  reap(session: SessionId): Promise<void> {
    return new Promise((resolve) => {
      this.#pending.set(session, { until: systemClock.now() + GIVE_UP_AFTER_MS, resolve });
      this.#retries = 0;
      if (this.#isRunning) this.#pause.notify();
      else void inBackground(() => this.#run());
    });
  }

  /** Gives up the remaining sessions, and all later ones. */
  stop(): void {
    this.#isStopped = true;
    this.#keepOnly(() => false);
    this.#pause.notify();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#pending.size > 0 && !this.#isStopped) {
      await this.#attempt();
      if (this.#pending.size === 0) break;
      this.#pause.reset();
      await this.#pause.sleep(backoff(this.#retries++, BACKOFF));
    }
    this.#keepOnly(() => false);
    this.#isRunning = false;
  }

  async #attempt(): Promise<void> {
    const sessions = [...this.#pending.keys()];
    let remaining: readonly SessionId[] = sessions;
    try {
      remaining = await this.host.terminate(sessions);
    } catch {
      this.host.onUnreachable();
    }
    const now = systemClock.now();
    this.#keepOnly((session, until) => now < until && (remaining.includes(session) || !sessions.includes(session)));
  }

  #keepOnly(isKept: (session: SessionId, until: number) => boolean): void {
    for (const [session, { until, resolve }] of this.#pending) {
      if (isKept(session, until)) continue;
      this.#pending.delete(session);
      resolve();
    }
  }
}
