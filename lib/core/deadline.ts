import { attempt } from '../utils/attempt.js';
import { systemClock, type Timer } from './contract/index.js';
import { LockStoreError } from './errors/index.js';

/** The timeout of a request to a server. */
export class Deadline {
  readonly #timer: Timer;
  #isCancelled = false;

  /** Calls `onLate` after `timeout` ms, unless the deadline is cancelled first. */
  constructor(timeout: number, onLate: () => void) {
    // Node's timers can fire up to 1 ms early.
    this.#timer = systemClock.after(Math.max(0, Math.ceil(timeout)) + 1, () => this.#expire(onLate));
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#timer.cancel();
  }

  /**
   * Defers the timeout by two event loop iterations. After a stall, Node runs timers before I/O, so a reply that has
   * already arrived must be read first. Some clients deliver it one iteration later.
   */
  #expire(onLate: () => void): void {
    setImmediate(() => setImmediate(() => this.#isCancelled || onLate()));
  }
}

interface Bound<T> {
  /** The timeout, in ms. */
  readonly timeout: number;
  /** Creates the timeout error. It receives the pending call, which may still be executed. */
  readonly late: (call: Promise<T>) => unknown;
  /** Converts the call's error. Default: the error itself. */
  readonly failure?: (error: unknown) => unknown;
}

/** Runs `call` with a timeout. A late result is dropped. */
export function bounded<T>(call: () => Promise<T>, { timeout, late, failure }: Bound<T>): Promise<T> {
  const sent = attempt(call);
  return new Promise((resolve, reject) => {
    let isLate = false;
    const deadline = new Deadline(timeout, () => {
      isLate = true;
      reject(late(sent));
    });
    sent.then(
      (reply) => {
        deadline.cancel();
        resolve(reply);
      },
      (error: unknown) => {
        deadline.cancel();
        if (!isLate) reject(failure ? failure(error) : error);
      },
    );
  });
}

/** Rejects if `promise` has not settled within `timeout` ms. The caller must clean up a late result. */
export function within<T>(promise: Promise<T>, timeout: number, what: string): Promise<T> {
  return bounded(() => promise, {
    timeout,
    late: () => new LockStoreError(`${what} got no reply within ${Math.round(timeout)} ms`),
  });
}
