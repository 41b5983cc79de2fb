import { systemClock, type RetryListener } from '../../../core/contract/index.js';
import { bounded } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import type { RedisDriver } from './redis-driver.js';
import { isReset, isTimeout, isVague, sanitized, toLockError } from './redis-errors.js';

/** A wait this long is reported even if the client has emitted no error. */
const SILENCE_REPORT_DELAY_MS = 250;

const PROBE_DELAY_MS = 100;

interface PendingWait extends Pick<ReadinessWait, 'key'> {
  onFailure(failure: LockStoreError): void;
  resolve(): void;
  reject(error: unknown): void;
}

interface ReadinessWait {
  /** Selects the node of a cluster. */
  readonly key?: string | undefined;
  readonly timeout: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * A failure is tentative until it recurs, because a Cluster or Sentinel client can report a node that is down, and
   * then connect through another.
   */
  readonly onRetry?: RetryListener | undefined;
}

/**
 * Waits until a request can be sent without being queued in the client. That requires a connection, and a node that is
 * not silent. A node is silent from a timeout until it replies again.
 */
export class Readiness {
  /** Counts connections, to detect a reconnect. */
  connections = 0;
  readonly #waiters = new Set<PendingWait>();
  /** The pending PING of each silent node. */
  readonly #silent = new Map<string, Promise<unknown>>();
  readonly #unlisten: () => void;
  /** The failure since the client was last ready. It can predate a wait, because reconnects back off. */
  #lastError: unknown;
  #isClosed = false;

  constructor(private readonly driver: RedisDriver) {
    this.#unlisten = driver.listen({
      ready: () => {
        this.connections += 1;
        this.#lastError = undefined;
        this.#silent.clear();
        this.#wake();
      },
      ended: () => this.#each((each) => each.reject(this.#unreachableError())),
      failed: (error) => {
        if (this.#supersedes(error)) this.#lastError = error;
        const failure = toLockError(error, driver.address);
        this.#each((each) => (failure.retryable ? each.onFailure(failure) : each.reject(failure)));
      },
    });
  }

  get unavailability(): LockStoreError | undefined {
    return this.driver.ready ? undefined : this.#unreachableError();
  }

  isReady(key?: string): boolean {
    return this.driver.ready && !this.#isSilent(key);
  }

  /**
   * Marks a node as silent until it replies to a PING or the client reconnects. The timed-out request cannot be awaited
   * instead, because a client may never settle it.
   */
  suspend(key: string | undefined): void {
    const node = this.#nodeOf(key);
    if (this.#isClosed || !this.driver.ready || this.#silent.has(node)) return;
    const probe = (): void => {
      const ping = this.driver.node(key ?? '').then((target) => target.command('PING'));
      this.#silent.set(node, ping);
      const isCurrent = (): boolean => this.#silent.get(node) === ping;
      const resume = (): void => {
        if (isCurrent() && this.#silent.delete(node)) this.#wake();
      };
      ping.then(resume, (error: unknown) => {
        // A timeout in the client is not a reply.
        if (isTimeout(error)) systemClock.after(PROBE_DELAY_MS, () => isCurrent() && probe());
        else resume();
      });
    };
    probe();
  }

  async wait({ key, timeout, signal, onRetry }: ReadinessWait): Promise<void> {
    signal?.throwIfAborted();
    if (this.isReady(key)) return;
    this.driver.start();

    const report = (tentative: boolean): void => onRetry?.(this.#unreachableError(), { tentative });
    const seen = new Set<string>();
    const onFailure = ({ message }: LockStoreError): void => {
      report(!seen.has(message));
      seen.add(message);
    };
    const { promise: ready, resolve, reject }: PromiseWithResolvers<void> = Promise.withResolvers();
    const waiter: PendingWait = { key, resolve, reject, onFailure };
    this.#waiters.add(waiter);
    const early = onRetry && systemClock.after(Math.min(SILENCE_REPORT_DELAY_MS, timeout / 2), () => report(true));
    try {
      await bounded(() => (signal ? unlessAborted(ready, signal) : ready), {
        timeout,
        late: () => this.refusal(),
      });
    } finally {
      early?.cancel();
      this.#waiters.delete(waiter);
      // Removes the listener from `signal`, which the caller uses for all of its attempts.
      resolve();
    }
  }

  /** Records the error of another connection to the same server. */
  recordError(error: unknown): LockStoreError | undefined {
    if (!this.driver.ready && error !== undefined && this.#supersedes(error)) this.#lastError = error;
    return this.unavailability;
  }

  /** Returns the error for an unsent request, and reports a continuing silence to the driver. */
  refusal(): LockStoreError {
    if (!this.driver.ready) return this.#unreachableError();
    this.driver.reportTimeout?.();
    return new LockStoreError(`redis at ${this.driver.address} has not replied since a request timed out`);
  }

  close(error?: unknown): void {
    this.#isClosed = true;
    this.#silent.clear();
    this.#each((each) => each.reject(error));
    this.#unlisten();
  }

  /** An error without a reason must not replace an earlier one. */
  #supersedes(error: unknown): boolean {
    return this.#lastError === undefined || !(isVague(error) || isReset(error));
  }

  #isSilent(key: string | undefined): boolean {
    return this.#silent.size > 0 && this.#silent.has(this.#nodeOf(key));
  }

  #nodeOf(key: string | undefined): string {
    return (key === undefined ? undefined : this.driver.nodeAddress?.(key)) ?? '';
  }

  #wake(): void {
    for (const waiter of this.#waiters) if (this.isReady(waiter.key)) waiter.resolve();
  }

  #each(settle: (waiter: PendingWait) => void): void {
    for (const waiter of [...this.#waiters]) settle(waiter);
  }

  #unreachableError(): LockStoreError {
    const cause = sanitized(this.#lastError);
    const why = cause === undefined ? '' : `: ${cause.message}`;
    const silent = cause === undefined || /time-?d?\s?out|ETIMEDOUT/i.test(cause.message);
    const waited = silent ? `; ${this.driver.silenceHint ?? this.#silenceHint}` : '';
    return new LockStoreError(
      `redis at ${this.driver.address} is not reachable (status ${this.driver.status})${why}${waited}`,
      { cause },
    );
  }

  /** A server that accepts connections but never replies causes no error in the client. */
  get #silenceHint(): string {
    return this.driver.address.endsWith('(TLS)')
      ? 'waited for the TLS handshake. If the port accepts connections, it may not use TLS (try redis://), or the server is loading its data'
      : 'waited for the first reply. If the port accepts connections, it may require TLS (try rediss://), or may not be a Redis port, or the server is loading its data';
  }
}
