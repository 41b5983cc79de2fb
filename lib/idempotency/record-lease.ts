import type { Clock, RecordStore, Timer } from '../core/contract/index.js';
import type { Activity } from '../core/engine/grace-period.js';
import { backoff } from '../utils/backoff.js';
import { sleep } from '../utils/clock.js';
import type { Call } from './call-queue.js';

const COMPLETE_BACKOFF = { initial: 20, max: 500 };
const TAKEN_OVER = Symbol('taken over');

/** The in-flight record of one call. It is renewed until it is completed or released. */
export class RecordLease implements Activity {
  #renewal: Timer | undefined;
  #ended = false;
  /** Whether the lease is known to have expired, so that another call may have run too. */
  lost = false;
  /** The error of the last request that has failed. */
  failure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly records: RecordStore,
    private readonly key: string,
    readonly call: Call,
    private readonly onEnd: () => void,
  ) {
    this.#renewAfter(call.lockTtl / 3);
  }

  get description(): string {
    return `the idempotent call "${this.call.key}"`;
  }

  /**
   * Replaces the lease with a completed record, retrying as the same owner for `lockTtl`. If another call has taken
   * over, waits for it like a repeated call. Never rejects.
   *
   * @returns the content of the record, which is another call's if that took over; `undefined` if there is none
   */
  async complete(content: string, retain: number): Promise<string | undefined> {
    const { lockTtl, wait } = this.call;
    const start = this.clock.now();
    for (let retries = 0; ; retries += 1) {
      const elapsed = this.clock.now() - start;
      const recorded = await this.#tryComplete(content, retain).catch((error: unknown) =>
        this.#onFailure('completion', error),
      );
      const timeout = recorded === TAKEN_OVER ? Math.max(lockTtl, wait) : lockTtl;
      if (typeof recorded === 'string' || this.#ended || elapsed >= timeout) {
        this.end();
        return recorded === TAKEN_OVER ? undefined : recorded;
      }
      await sleep(this.clock, backoff(retries, COMPLETE_BACKOFF));
    }
  }

  /** Frees the key for the next call. If the store is unavailable, that is retried in the background. */
  async release(): Promise<void> {
    await this.records.release(this.key, this.call.owner).catch((error: unknown) => {
      this.#onFailure('release', error);
      this.call.abandon();
    });
    this.end();
  }

  /** Stops renewals and retries. */
  end(): void {
    this.#ended = true;
    this.#renewal?.cancel();
    this.onEnd();
  }

  async #tryComplete(content: string, retain: number): Promise<string | typeof TAKEN_OVER | undefined> {
    const { records, key } = this;
    const { owner, fingerprint, lockTtl } = this.call;
    if (await records.complete(key, owner, content, retain)) return content;
    // Either an earlier attempt succeeded and its reply was lost, or the lease has expired.
    const found = await records.acquire(key, owner, fingerprint, lockTtl);
    this.lost ||= found.state !== 'completed' || found.response !== content;
    if (found.state === 'acquired') return (await records.complete(key, owner, content, retain)) ? content : undefined;
    if (found.state === 'in-flight') return TAKEN_OVER;
    return found.fingerprint === fingerprint ? (found.response as string) : undefined;
  }

  #renewAfter(delay: number): void {
    if (this.#ended) return;
    const { owner, lockTtl } = this.call;
    this.#renewal?.cancel();
    this.#renewal = this.clock.after(delay, () => {
      // Scheduled first, so that a request without a reply does not delay the next one.
      this.#renewAfter(lockTtl / 3);
      this.records.extend(this.key, owner, lockTtl).catch((error: unknown) => {
        this.#onFailure('renewal', error);
        this.#renewAfter(lockTtl / 20);
      });
    });
  }

  #onFailure(request: 'renewal' | 'completion' | 'release', error: unknown): undefined {
    this.failure = error;
    if (!this.#ended) this.call.onRetry(request, error);
  }
}
