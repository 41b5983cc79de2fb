import { systemClock } from '../../core/contract/index.js';
import { LockStoreError } from '../../core/errors/index.js';
import { unlessAborted } from '../../utils/unless-aborted.js';
import { bounded } from '../shared/bounded.js';
import type { RedisDriver } from './redis.driver.js';
import { clean, isVague, toLockError } from './redis.errors.js';

interface Waiter extends Pick<ReadinessWait, 'onRetry'> {
  resolve(): void;
  reject(error: unknown): void;
}

export interface ReadinessWait {
  /** The maximum wait, in ms. */
  readonly timeout: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether to wait for a closed client too, because its owner may be about to connect it. */
  readonly waitIfClosed?: boolean;
  /** Called with each failure that the client retries. */
  readonly onRetry?: ((cause: unknown) => void) | undefined;
}

/** After this time without a connection, the wait is reported even if the client has emitted no error. */
const SILENCE_REPORT_DELAY_MS = 250;

/**
 * Waits for a connection, so that commands never enter the client's offline queue, where they cannot be cancelled. All
 * waiters share one set of listeners, which is attached only while there are waiters.
 */
export class Readiness {
  readonly #waiters = new Set<Waiter>();
  #unlisten: (() => void) | undefined;
  #lastError: unknown;

  constructor(private readonly driver: RedisDriver) {}

  async wait({ timeout, signal, waitIfClosed = false, onRetry }: ReadinessWait): Promise<void> {
    signal?.throwIfAborted();
    if (this.driver.ready) return;
    this.driver.start();
    if (this.driver.ended && !waitIfClosed) throw this.#closed();

    let waiter: Waiter | undefined;
    const ready = new Promise<void>((resolve, reject) => {
      waiter = { resolve, reject, onRetry };
      this.#add(waiter);
    });
    const early = systemClock.after(Math.min(SILENCE_REPORT_DELAY_MS, timeout / 2), () =>
      onRetry?.(this.#unreachableError()),
    );
    try {
      await bounded(() => (signal ? unlessAborted(ready, signal) : ready), {
        timeout,
        late: () => this.#unreachableError(),
      });
    } finally {
      early.cancel();
      if (waiter) this.#remove(waiter);
    }
  }

  /**
   * Records the error of another connection to the same server. Returns why this client is unusable too, or `undefined`
   * if it is ready.
   */
  recordError(error: unknown): LockStoreError | undefined {
    if (!this.driver.ready && error !== undefined && !isVague(error)) this.#lastError = error;
    return this.unavailability;
  }

  /** Rejects all waits. */
  close(error: unknown): void {
    for (const waiter of [...this.#waiters]) waiter.reject(error);
  }

  #add(waiter: Waiter): void {
    this.#waiters.add(waiter);
    this.#unlisten ??= this.driver.listen({
      ready: () => this.#each((each) => each.resolve()),
      ended: () => this.#each((each) => each.reject(this.#closed())),
      failed: (error) => {
        // Keep the earlier, more specific error.
        if (this.#lastError !== undefined && isVague(error)) return;
        this.#lastError = error;
        const failure = toLockError(error, this.driver.address);
        this.#each((each) => (failure.retryable ? each.onRetry?.(failure) : each.reject(failure)));
      },
    });
  }

  #remove(waiter: Waiter): void {
    this.#waiters.delete(waiter);
    if (this.#waiters.size > 0) return;
    this.#unlisten?.();
    this.#unlisten = undefined;
    this.#lastError = undefined;
  }

  #each(settle: (waiter: Waiter) => void): void {
    for (const waiter of [...this.#waiters]) settle(waiter);
  }

  /** The reason why the client is unusable, or `undefined` if it is ready. */
  get unavailability(): LockStoreError | undefined {
    return this.driver.ready ? undefined : this.#unreachableError();
  }

  #unreachableError(): LockStoreError {
    if (this.driver.ended) return this.#closed();
    const cause = clean(this.#lastError);
    const why = cause === undefined ? '' : `: ${cause.message}`;
    const silent = cause === undefined || /time-?d?\s?out|ETIMEDOUT/i.test(cause.message);
    const waited = silent ? `; ${this.#silenceHint}` : '';
    return new LockStoreError(
      `redis at ${this.driver.address} is not reachable (status ${this.driver.status})${why}${waited}`,
      { cause },
    );
  }

  /** A hint for a server that accepts connections but never replies, which causes no error in the client. */
  get #silenceHint(): string {
    return this.driver.address.endsWith('(TLS)')
      ? 'waited for the TLS handshake. If the port accepts connections, it may not use TLS (try redis://)'
      : 'waited for the first reply. If the port accepts connections, it may require TLS (try rediss://), or may not be a Redis port';
  }

  #closed(): LockStoreError {
    return new LockStoreError(
      `redis at ${this.driver.address} is not connected (status ${this.driver.status}): ${this.driver.advice}`,
      { cause: clean(this.#lastError) },
    );
  }
}
