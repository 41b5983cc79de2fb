import type { Clock } from '../../contract/index.js';
import { MAX_SILENCE_MS } from '../../deadline.js';
import type { Acquirer } from './acquirer.js';
import type { Refusal, Waiter } from './waiter.js';

/**
 * The latest events of one key. They explain a wait that ends while the store has not replied yet, which is common in a
 * long queue: there, each waiter gets its turn just before its timeout.
 */
export class KeyHistory {
  /** The last time at which the key was known to be taken. */
  #takenUntil = -Infinity;
  /** The time of the store's latest grant. */
  #grantedAt = -Infinity;
  /** The time from the request to that grant, in ms. */
  #grantLatency = 0;
  /** The error with which the last acquirer has ended. */
  #failure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly key: string,
  ) {}

  noteTaken(): void {
    this.#takenUntil = this.clock.now();
  }

  /** Keeps the last status of an acquirer that is about to end. */
  noteEnd({ isContended, status }: Acquirer): void {
    if (isContended) this.noteTaken();
    if (status !== undefined) this.#failure = status.kind === 'unreachable' ? status.cause : undefined;
  }

  noteGrant(acquirer: Acquirer): void {
    this.noteEnd(acquirer);
    this.#failure = undefined;
    this.#grantedAt = this.clock.now();
    // A request that had a status was waiting for a holder or for a retry, so its duration is not a latency.
    this.#grantLatency = acquirer.status === undefined ? this.#grantedAt - acquirer.updatedAt : 0;
  }

  /** Returns the last key of the waiter's call that was known to be taken while the call waited for it. */
  contendedKeyOf({ caller, enqueuedAt }: Waiter): string | undefined {
    return this.#takenUntil > enqueuedAt ? this.key : caller.contendedKey;
  }

  /**
   * Returns the refusal for a wait that ends without a reply. It is contention only if a key was taken during the wait,
   * and the store is neither silent nor slower than the wait.
   *
   * @param awaitingReplySince the start of the oldest request without a reply. Silence counts from then, even before
   *   this wait
   */
  explain(waiter: Waiter, awaitingReplySince: number): Refusal {
    const { enqueuedAt, caller } = waiter;
    const now = this.clock.now();
    const silentSince = Math.min(Math.max(enqueuedAt, this.#takenUntil), awaitingReplySince);
    const silentFor = now - Math.max(silentSince, this.#grantedAt);
    if (silentFor >= MAX_SILENCE_MS) return { kind: 'unavailable', cause: this.#failure, silentFor };
    const key = this.contendedKeyOf(waiter);
    // Not compared with `wait`, because a stall of the event loop prolongs both the grant and the wait.
    const isSlow = this.#grantLatency >= caller.waited;
    if (key !== undefined && !isSlow) return { kind: 'contended', key, holder: undefined };
    return { kind: 'unavailable', cause: this.#failure, silentFor: now - enqueuedAt };
  }
}
