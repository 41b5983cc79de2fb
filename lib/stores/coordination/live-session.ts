import { systemClock, type StoreHold, type Timer } from '../../core/contract/index.js';
import type { Entry } from './queue-entry.js';

/** A session of a coordination service. The server removes its entries when it is not kept alive. */
export class LiveSession {
  readonly holds = new Map<string, EntryHold>();
  readonly #endListeners = new Set<(holds: readonly EntryHold[]) => void>();
  ended = false;
  renewalError: unknown;
  #validUntil = -Infinity;
  #expiry: Timer | undefined;

  constructor(private readonly expiryError: () => Error) {}

  /**
   * Until when the server certainly keeps the session, on the monotonic clock. It counts from when the last confirmed
   * request was *sent*.
   */
  get validUntil(): number {
    return this.ended ? -Infinity : this.#validUntil;
  }

  get alive(): boolean {
    return performance.now() < this.validUntil;
  }

  extend(validUntil: number): void {
    if (this.ended) return;
    this.#validUntil = Math.max(this.#validUntil, validUntil);
    this.renewalError = undefined;
    this.#expiry ??= this.#watchExpiry();
  }

  /** Ends the session locally. Its holders lose their locks, and its waiters start over. */
  end(cause: unknown): void {
    if (this.ended) return;
    this.ended = true;
    this.#expiry?.cancel();
    const holds = [...this.holds.values()];
    for (const hold of holds) hold.lose(cause);
    for (const listener of this.#endListeners) listener(holds);
    this.#endListeners.clear();
  }

  /** Calls `listener` with the session's holds when it ends, or at once if it has ended. */
  onEnd(listener: (holds: readonly EntryHold[]) => void): () => void {
    if (this.ended) listener([]);
    else this.#endListeners.add(listener);
    return () => this.#endListeners.delete(listener);
  }

  protected expire(): void {
    this.end(this.renewalError ?? this.expiryError());
  }

  #watchExpiry(): Timer {
    return systemClock.after(Math.max(1, this.validUntil - systemClock.now()), () => {
      // After a stall, read the replies that have already arrived before declaring the session expired.
      setImmediate(() => {
        this.#expiry = undefined;
        if (this.alive) this.#expiry = this.#watchExpiry();
        else this.expire();
      });
    });
  }
}

/** A lock that is held as long as its session is alive and its entry exists. */
export class EntryHold implements StoreHold {
  onLost?: ((cause: unknown) => void) | undefined;
  readonly fence: bigint;
  #lost = false;

  constructor(
    readonly key: string,
    readonly owner: string,
    readonly entry: Entry,
    readonly session: LiveSession,
    readonly release: () => Promise<boolean>,
  ) {
    this.fence = entry.fence;
    session.holds.set(owner, this);
  }

  get validUntil(): number {
    return this.#lost ? -Infinity : this.session.validUntil;
  }

  get renewalError(): unknown {
    return this.session.renewalError;
  }

  lose(cause: unknown): void {
    if (this.#lost) return;
    this.#lost = true;
    if (this.session.holds.get(this.owner) === this) this.session.holds.delete(this.owner);
    this.onLost?.(cause);
  }
}
