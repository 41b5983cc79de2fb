import { inBackground } from './async-context.js';
import { onAbort } from './cancellation.js';

export interface Timer {
  /** Cancels the timer. Has no effect after it has fired. */
  cancel(): void;
}

/** A monotonic clock. All values are in milliseconds. */
export interface Clock {
  /** Returns the time since an arbitrary origin. */
  now(): number;
  /** Runs `callback` once after `delay`. The timer keeps the process alive only with `keepAlive`. */
  after(delay: number, callback: () => void, keepAlive?: boolean): Timer;
}

/** The largest 32-bit timeout. `setTimeout()` fires immediately for larger values, and PostgreSQL rejects them. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;

class SystemTimer implements Timer {
  #handle: NodeJS.Timeout | undefined;

  constructor(
    delay: number,
    private readonly callback: () => void,
    private readonly keepAlive: boolean,
  ) {
    this.#arm(delay);
  }

  cancel(): void {
    clearTimeout(this.#handle);
  }

  #arm(delay: number): void {
    if (delay > MAX_TIMEOUT_MS) {
      this.#handle = setTimeout(() => this.#arm(delay - MAX_TIMEOUT_MS), MAX_TIMEOUT_MS);
    } else {
      this.#handle = setTimeout(this.callback, delay);
    }
    if (!this.keepAlive) this.#handle.unref();
  }
}

/** Its timers run in the background context, whereas an awaited sleep keeps that of its caller. */
export const systemClock: Clock = {
  now: () => performance.now(),
  after: (delay, callback, keepAlive = false) => inBackground(() => new SystemTimer(delay, callback, keepAlive)),
};

/** Resolves after `delay` ms, or as soon as `until` aborts. */
export function sleep(
  clock: Clock,
  delay: number,
  { keepAlive = true, until }: { readonly keepAlive?: boolean; readonly until?: AbortSignal } = {},
): Promise<void> {
  if (until?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      timer.cancel();
      stopListening?.();
      resolve();
    };
    const timer = clock.after(delay, wake, keepAlive);
    const stopListening = until && onAbort(until, wake);
  });
}

/** Stores unref their timers, so Node could otherwise exit during start-up or shutdown. */
export async function keepAliveUntil<T>(promise: Promise<T>): Promise<T> {
  const timer = setTimeout(() => undefined, MAX_TIMEOUT_MS);
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
  }
}
