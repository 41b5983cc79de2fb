import type { Clock } from '../contract/index.js';
import { MAX_SILENCE_MS } from '../deadline.js';
import type { Acquirer } from './acquirer.js';
import type { Refusal, Waiter } from './waiter.js';

/**
 * What has recently kept the waiters of one key waiting. It explains a wait that ends while the store has not replied
 * yet, which is common in a long queue: there, each waiter gets its turn just before its timeout.
 */
export class KeyHistory {
  /** The last time at which the key was known to be taken. */
  #takenUntil = -Infinity;
  /** The last silence of the store that has ended a wait. It is not contention for the other waiters either. */
  #silence: { readonly from: number; readonly to: number } | undefined;
  /** The error with which the last acquirer has ended. */
  #failure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly key: string,
  ) {}

  noteTaken(): void {
    this.#takenUntil = this.clock.now();
  }

  /** @param duration the time for which the store has not replied, in ms */
  noteSilence(duration: number): void {
    const to = this.clock.now();
    this.#silence = { from: to - duration, to };
  }

  /** Keeps the last status of an acquirer that is about to end. */
  noteEnd({ isContended, status }: Acquirer): void {
    if (isContended) this.noteTaken();
    if (status !== undefined) this.#failure = status.kind === 'unreachable' ? status.cause : undefined;
  }

  /** Tells the waiter's call how long this key was taken, in case its wait for a further key ends without a reply. */
  noteGrant(waiter: Waiter): void {
    this.#failure = undefined;
    const contendedFor = this.#contendedFor(waiter, this.#takenUntil);
    if (contendedFor === 0) return;
    waiter.caller.contendedFor += contendedFor;
    waiter.caller.contendedKey = this.key;
  }

  /**
   * Returns the refusal for a wait that ends without a reply. If the request is recent, the store has not failed, so
   * the cause that consumed most of the wait is reported.
   *
   * @param sentAt the time at which the waiter's request was sent, if it has one
   */
  explain(waiter: Waiter, sentAt = Infinity): Refusal {
    const { caller, enqueuedAt } = waiter;
    const now = this.clock.now();
    const silentSince = Math.max(enqueuedAt, Math.min(this.#takenUntil, sentAt));
    const contendedHere = this.#contendedFor(waiter, silentSince);
    if (now - silentSince < MAX_SILENCE_MS && caller.contendedFor + contendedHere >= caller.waited / 2) {
      return { kind: 'contended', key: contendedHere > 0 ? this.key : caller.contendedKey, holder: undefined };
    }
    return { kind: 'unavailable', cause: this.#failure, silentFor: now - enqueuedAt - contendedHere };
  }

  /** Returns the part of a wait, up to the time `until`, in which the store was not silent. */
  #contendedFor({ enqueuedAt }: Waiter, until: number): number {
    const { from = 0, to = 0 } = this.#silence ?? {};
    const silentFor = Math.max(0, Math.min(to, until) - Math.max(from, enqueuedAt));
    return Math.max(0, until - enqueuedAt - silentFor);
  }
}
