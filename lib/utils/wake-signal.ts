import { systemClock } from '../core/contract/index.js';

/** Wakes one sleeper. A notify while nobody sleeps is kept, so that the next sleep ends at once. */
export class WakeSignal {
  #notified = false;
  #failure: { readonly reason: unknown } | undefined;
  #wake: (() => void) | undefined;

  notify(): void {
    this.#notified = true;
    this.#wake?.();
  }

  /** Ends the present sleep and every later one with `reason`: the store is closing. */
  fail(reason: unknown): void {
    this.#failure ??= { reason };
    this.#wake?.();
  }

  /** Resolves when notified or after `delay` ms. Rejects when `signal` aborts, and after {@link fail}. */
  async sleep(delay: number, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    if (!this.#notified && !this.#failure) await this.#nap(delay, signal);
    this.#notified = false;
    if (this.#failure) throw this.#failure.reason;
    signal.throwIfAborted();
  }

  #nap(delay: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#wake = undefined;
        timer.cancel();
        signal.removeEventListener('abort', wake);
        resolve();
      };
      const timer = systemClock.after(delay, wake);
      this.#wake = wake;
      signal.addEventListener('abort', wake);
    });
  }
}
