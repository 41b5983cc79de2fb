import { systemClock, type Clock, type Timer } from './contract/index.js';
import { LockStoreError } from './errors/index.js';

/** A store that has not replied for this long counts as unavailable when a wait ends. */
export const MAX_SILENCE_MS = 250;

/**
 * Runs `callback` after two event loop iterations. After a stall, Node runs timers before I/O, so a reply that has
 * already arrived must be read first. Some clients deliver it one iteration later.
 */
function afterPendingIo(callback: () => void): Timer {
  let immediate = setImmediate(() => (immediate = setImmediate(callback)));
  return { cancel: () => clearImmediate(immediate) };
}

/**
 * Runs the `callback` of a timeout once the store has had time to reply. A stall of the event loop delays both replies
 * and requests, so this reads pending I/O, and then waits for as long as the timeout is late, up to
 * {@link MAX_SILENCE_MS}.
 *
 * @param delay the minimum wait in ms, for a store that holds its replies back
 * @returns `undefined` if `callback` has already run
 */
export function afterStall(clock: Clock, deadline: number, callback: () => void, delay = 0): Timer | undefined {
  // Neither the clock of a test nor fake timers advance during a stall. Real timers are always slightly late.
  if (clock !== systemClock || (clock.now() <= deadline && delay === 0)) {
    callback();
    return undefined;
  }
  let timer = afterPendingIo(() => {
    timer = clock.after(Math.max(delay, Math.min(clock.now() - deadline, MAX_SILENCE_MS)), callback, true);
  });
  return { cancel: () => timer.cancel() };
}

/**
 * The timeout of a request to a server. Some clients, such as node-redis, write only at the end of an event loop turn,
 * so a stall can hold the request back. A late timer therefore gives the server more time, like {@link afterStall}.
 */
export class Deadline {
  #timer: Timer;

  constructor(timeout: number, onLate: () => void) {
    // Node's timers can fire up to 1 ms early.
    const delay = Math.max(0, Math.ceil(timeout)) + 1;
    const deadline = systemClock.now() + delay;
    this.#timer = systemClock.after(delay, () => {
      const expire = (): void => void (this.#timer = afterPendingIo(onLate));
      const grace = Math.min(systemClock.now() - deadline, MAX_SILENCE_MS);
      if (grace < 1) expire();
      else this.#timer = systemClock.after(grace, expire);
    });
  }

  cancel(): void {
    this.#timer.cancel();
  }
}

export interface Bound<T> {
  /** In ms. */
  readonly timeout: number;
  /** Called at each timeout. A positive result extends the wait by that many ms. */
  readonly extension?: () => number;
  /** Creates the timeout error. The pending call may still be executed. */
  readonly late: (call: Promise<T>) => unknown;
  readonly failure?: (error: unknown) => unknown;
}

export function bounded<T>(call: () => Promise<T>, { timeout, extension, late, failure }: Bound<T>): Promise<T> {
  const sent = Promise.try(call);
  return new Promise((resolve, reject) => {
    let isLate = false;
    const onTimeout = (): void => {
      const more = extension?.() ?? 0;
      isLate = more <= 0;
      if (isLate) reject(late(sent));
      else deadline = new Deadline(more, onTimeout);
    };
    let deadline = new Deadline(timeout, onTimeout);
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
