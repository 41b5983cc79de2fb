import type { Clock } from '../../contract/index.js';
import { MAX_SILENCE_MS } from '../../deadline.js';
import type { Acquirer } from './acquirer.js';
import type { Refusal, Waiter } from './waiter.js';

/**
 * The latest events of one key, which explain a wait that ends before the store has replied. That is common in a long
 * queue, where each waiter gets its turn just before its timeout.
 */
export class KeyHistory {
  #takenUntil = -Infinity;
  #grantedAt = -Infinity;
  #grantLatency = 0;
  #failure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly key: string,
  ) {}

  noteTaken(): void {
    this.#takenUntil = this.clock.now();
  }

  noteEnd({ isContended, status }: Acquirer): void {
    if (isContended) this.noteTaken();
    if (status !== undefined) this.#failure = status.kind === 'unreachable' ? status.cause : undefined;
  }

  noteGrant(acquirer: Acquirer): void {
    this.noteEnd(acquirer);
    this.#failure = undefined;
    this.#grantedAt = this.clock.now();
    // A request that had a status was waiting for a holder or a retry, which is not latency.
    this.#grantLatency = acquirer.status === undefined ? this.#grantedAt - acquirer.updatedAt : 0;
  }

  contendedKeyOf({ caller, enqueuedAt }: Waiter): string | undefined {
    return this.#takenUntil > enqueuedAt ? this.key : caller.contendedKey;
  }

  /**
   * Returns the refusal for a wait that ends without a reply. It is contention only if a key was taken during the wait,
   * and the store is neither silent nor slower than the wait. Silence counts from the oldest request without a reply,
   * even before this wait.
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
