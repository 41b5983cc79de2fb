import { systemClock, type Timer } from '../../../core/contract/index.js';
import { backoff } from '../../../utils/backoff.js';

/** The delay between attempts after a failure. `max` can prolong an outage by that much. */
const BACKOFF = { initial: 25, max: 500 };
/** Limits how often renewals may skip the backoff, because record writes share their priority and retry often. */
const SKIP_INTERVAL_MS = 1_000;

/**
 * Decides when a pool may try to connect. MySQL counts an abandoned attempt against `max_connect_errors`, and PgBouncer
 * against `max_client_conn`.
 *
 * Attempts overlap only if the server has replied since the last one started. After a failure, they run one at a time
 * and back off, until a new connection works.
 */
export class ConnectAttempts {
  #inFlight = 0;
  #hasReplied = false;
  /** The attempts since the first failure, or `undefined` while new connections work. */
  #retries: number | undefined;
  #pause: Timer | undefined;
  #skippedAt = -Infinity;

  /** @param onMayStart called when a backoff delay ends */
  constructor(private readonly onMayStart: () => void) {}

  get inFlight(): number {
    return this.#inFlight;
  }

  get isFailing(): boolean {
    return this.#retries !== undefined;
  }

  get mayStart(): boolean {
    return this.#pause === undefined && (this.#inFlight === 0 || (this.#hasReplied && !this.isFailing));
  }

  onStart(): void {
    this.#inFlight += 1;
    this.#hasReplied = false;
    if (this.#retries !== undefined) {
      // Counted from the start, so that no delay follows an attempt that timed out.
      this.#pause = systemClock.after(backoff(this.#retries++, BACKOFF), () => {
        this.#pause = undefined;
        this.onMayStart();
      });
    }
  }

  onEnd(): void {
    this.#inFlight -= 1;
  }

  onReply(): void {
    this.#hasReplied = true;
  }

  onFailure(): void {
    this.#retries ??= 0;
  }

  reset(): void {
    this.#retries = undefined;
    this.#endPause();
  }

  /** Ends the backoff delay for a renewal, whose last retry could otherwise come after the lease has expired. */
  skipPause(): void {
    if (this.#pause === undefined || systemClock.now() < this.#skippedAt + SKIP_INTERVAL_MS) return;
    this.#skippedAt = systemClock.now();
    this.#endPause();
  }

  #endPause(): void {
    this.#pause?.cancel();
    this.#pause = undefined;
  }
}
