import { systemClock, type Timer } from '../../../core/contract/index.js';
import { backoff } from '../../../utils/backoff.js';

/** The time between the starts of two attempts, after a failure. Its maximum is added to the length of an outage. */
const BACKOFF = { initial: 25, max: 500 };
/** The shortest time between two skipped pauses. The writes of records count as renewals, and are retried often. */
const SKIP_INTERVAL_MS = 1_000;

/**
 * Decides when a pool may start an attempt to connect. An abandoned connection still costs the server something: MySQL
 * counts it against `max_connect_errors`, and PgBouncer against `max_client_conn`.
 *
 * An attempt runs beside another only if the server has replied since the last one started, so a silent server gets one
 * at a time. After a failure, attempts run one at a time and back off, until a new connection works.
 */
export class ConnectAttempts {
  #inFlight = 0;
  #hasReplied = false;
  /** The number of attempts since the first failure, or `undefined` while new connections work. */
  #retries: number | undefined;
  #pause: Timer | undefined;
  #skippedAt = -Infinity;

  /** @param onMayStart called when the passing of time allows the next attempt */
  constructor(private readonly onMayStart: () => void) {}

  get inFlight(): number {
    return this.#inFlight;
  }

  /** Whether a new connection has failed, and none has worked since. */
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
      // Counted from the start, so that an attempt that times out is followed by the next at once.
      this.#pause = systemClock.after(backoff(this.#retries++, BACKOFF), () => {
        this.#pause = undefined;
        this.onMayStart();
      });
    }
  }

  onEnd(): void {
    this.#inFlight -= 1;
  }

  /** Records a reply on any connection. */
  onReply(): void {
    this.#hasReplied = true;
  }

  /** Records that an attempt has failed, or that its connection has failed its first caller. */
  onFailure(): void {
    this.#retries ??= 0;
  }

  /** Ends the backoff. */
  reset(): void {
    this.#retries = undefined;
    this.#endPause();
  }

  /** Ends the current pause for a renewal. A delay would postpone its retries too, the last one beyond the lease. */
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
