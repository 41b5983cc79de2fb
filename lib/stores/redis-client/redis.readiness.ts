import { systemClock } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import { unlessAborted } from '../../utils/unless-aborted.js';
import { bounded } from '../shared/bounded.js';
import type { RedisDriver } from './redis.driver.js';
import { clean, isVague, toLockError } from './redis.errors.js';

interface Waiter extends Pick<ReadinessWait, 'onTrouble'> {
  resolve(): void;
  reject(error: unknown): void;
}

export interface ReadinessWait {
  /** ms. */
  readonly timeout: number;
  readonly signal?: AbortSignal | undefined;
  /** Wait also for a client that is closed: somebody may be about to connect it. */
  readonly patient?: boolean;
  /** Called with each failure after which the client goes on trying. */
  readonly onTrouble?: ((cause: unknown) => void) | undefined;
}

/** ms after which a client that has reported nothing counts as waiting for its server. */
const SILENCE = 250;

/**
 * Waits for a connection instead of leaving a command in the client's own queue, from which it cannot be withdrawn. However many wait,
 * the client gets one set of listeners, and only while it is waited for.
 */
export class Readiness {
  readonly #waiters = new Set<Waiter>();
  #unlisten: (() => void) | undefined;
  #lastError: unknown;

  constructor(private readonly driver: RedisDriver) {}

  async wait({ timeout, signal, patient = false, onTrouble }: ReadinessWait): Promise<void> {
    signal?.throwIfAborted();
    if (this.driver.ready) return;
    this.driver.start();
    if (this.driver.ended && !patient) throw this.#closed();

    let waiter: Waiter | undefined;
    const ready = new Promise<void>((resolve, reject) => {
      waiter = { resolve, reject, onTrouble };
      this.#add(waiter);
    });
    const early = systemClock.after(Math.min(SILENCE, timeout / 2), () => onTrouble?.(this.#late()));
    try {
      await bounded(() => (signal ? unlessAborted(ready, signal) : ready), { timeout, late: () => this.#late() });
    } finally {
      early.cancel();
      if (waiter) this.#remove(waiter);
    }
  }

  /** Why the client cannot be used now either, or `undefined`, when another connection to its server has failed. */
  troubleWith(error: unknown): LockUnavailableError | undefined {
    if (!this.driver.ready && error !== undefined && !isVague(error)) this.#lastError = error;
    return this.trouble;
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
        // An earlier one says more.
        if (this.#lastError !== undefined && isVague(error)) return;
        this.#lastError = error;
        const failure = toLockError(error, this.driver.address);
        this.#each((each) => (failure.retryable ? each.onTrouble?.(failure) : each.reject(failure)));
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

  /** Why the client cannot be used now, or `undefined`. */
  get trouble(): LockUnavailableError | undefined {
    return this.driver.ready ? undefined : this.#late();
  }

  #late(): LockUnavailableError {
    if (this.driver.ended) return this.#closed();
    const cause = clean(this.#lastError);
    const why = cause === undefined ? '' : `: ${cause.message}`;
    const silent = cause === undefined || /time-?d?\s?out|ETIMEDOUT/i.test(cause.message);
    const waited = silent ? `; ${this.#waitedFor}` : '';
    return new LockUnavailableError(
      `redis at ${this.driver.address} is not reachable (status ${this.driver.status})${why}${waited}`,
      { cause },
    );
  }

  /** A server that takes connections and says nothing fails by no error of its own. */
  get #waitedFor(): string {
    return this.driver.address.endsWith('(TLS)')
      ? 'waited for the TLS handshake. If the port takes connections, it may be one without TLS (redis://)'
      : 'waited for its first answer. If the port takes connections, it may be one with TLS (rediss://), or not a Redis port';
  }

  #closed(): LockUnavailableError {
    return new LockUnavailableError(
      `redis at ${this.driver.address} is not connected (status ${this.driver.status}): ${this.driver.advice}`,
      { cause: clean(this.#lastError) },
    );
  }
}
