import { detailOf } from '../../core/errors/index.js';
import { inBackground } from '../../utils/async-context.js';

const INTERVAL_MS = 60_000;

/** Limits how long a sweep can block other writers. */
export const SWEEP_LIMIT = 500;

/**
 * The lock table has no index on the expiry, which would slow down every lock. As in Redis's active expiry, each sweep
 * examines the next {@link SWEEP_LIMIT} keys instead, and continues while a tenth of them have expired.
 */
export function hasLockBacklog(rows: number, tickets: number): boolean {
  return rows >= SWEEP_LIMIT / 10 || tickets >= SWEEP_LIMIT;
}

/**
 * Deletes expired rows in the background: once a minute, or for up to half of the time while more remain. Calls trigger
 * it, so it keeps up with their inserts, and an idle process sends nothing.
 */
export class Sweeper {
  #next = 0;
  #hasFailed = false;

  /** @param sweep deletes one batch, and returns whether more remain */
  constructor(
    private readonly sweep: () => Promise<boolean>,
    private readonly warn: (warning: string) => void,
  ) {}

  maybeSweep(): void {
    const start = performance.now();
    if (start < this.#next) return;
    this.#next = start + INTERVAL_MS;
    inBackground(this.sweep).then(
      (more) => {
        this.#hasFailed = false;
        if (more) this.#next = start + 2 * (performance.now() - start);
      },
      (error: unknown) => {
        // A single failure is harmless, and a shutdown can cause it.
        if (this.#hasFailed) this.warn(`expired rows cannot be deleted: ${detailOf(error)}`);
        this.#hasFailed = true;
      },
    );
  }
}
