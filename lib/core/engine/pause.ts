import type { Clock } from '../contract/index.js';

/** A time to wait that may end early, as when a key may be free before the next try. */
export class Pause {
  #notified = false;
  #wake: (() => void) | undefined;

  constructor(private readonly clock: Clock) {}

  /** Only an {@link end} from now on is news. */
  begin(): void {
    this.#notified = false;
  }

  /** Resolves after `delay` ms, or as soon as {@link end} has been called since {@link begin}. */
  last(delay: number): Promise<void> {
    if (this.#notified) return Promise.resolve();
    return new Promise((resolve) => {
      // Somebody waits for this: it keeps the process alive.
      const timer = this.clock.after(delay, () => this.#wake?.(), true);
      this.#wake = () => {
        timer.cancel();
        this.#wake = undefined;
        resolve();
      };
    });
  }

  /** Ends the pause, also one that is about to begin. @returns whether one was under way */
  end(): boolean {
    const wake = this.#wake;
    this.#notified = true;
    wake?.();
    return wake !== undefined;
  }
}
