import { systemClock, type Clock } from './clock.js';

/** An interruptible sleep for one sleeper. A notification while it is awake ends its next sleep at once. */
export class WakeSignal {
  readonly #clock: Clock;
  readonly #keepAlive: boolean;
  #notified = false;
  #failure: { readonly reason: unknown } | undefined;
  #wake: (() => void) | undefined;

  constructor({ clock = systemClock, keepAlive = false }: { clock?: Clock; keepAlive?: boolean } = {}) {
    this.#clock = clock;
    this.#keepAlive = keepAlive;
  }

  get isSleeping(): boolean {
    return this.#wake !== undefined;
  }

  notify(): void {
    this.#notified = true;
    this.#wake?.();
  }

  reset(): void {
    this.#notified = false;
  }

  /** Rejects the current sleep and every later one. */
  fail(reason: unknown): void {
    this.#failure ??= { reason };
    this.#wake?.();
  }

  async sleep(delay: number, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    if (!this.#notified && !this.#failure) await this.#untilWoken(delay, signal);
    this.reset();
    if (this.#failure) throw this.#failure.reason;
    signal?.throwIfAborted();
  }

  #untilWoken(delay: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#wake = undefined;
        timer.cancel();
        signal?.removeEventListener('abort', wake);
        resolve();
      };
      const timer = this.#clock.after(delay, wake, this.#keepAlive);
      this.#wake = wake;
      signal?.addEventListener('abort', wake);
    });
  }
}
