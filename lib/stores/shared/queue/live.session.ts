import { systemClock, type StoreHold, type Timer } from '../../../core/contract/index.js';
import type { Entry } from './queue.dialect.js';

/** A session of a coordination service. The server removes its entries when it is not kept alive. */
export class LiveSession {
  /** By owner. */
  readonly holds = new Map<string, EntryHold>();
  readonly #endListeners = new Set<(holds: readonly EntryHold[]) => void>();
  ended = false;
  #validUntil = -Infinity;
  #expiry: Timer | undefined;

  /** @param silence the error with which it ends when its time is over */
  constructor(protected readonly silence: () => Error) {}

  /** Until when the server certainly keeps it, on the monotonic clock: counted from *sending* the last request that it has answered. */
  get validUntil(): number {
    return this.ended ? -Infinity : this.#validUntil;
  }

  get alive(): boolean {
    return performance.now() < this.validUntil;
  }

  extend(validUntil: number): void {
    if (this.ended) return;
    this.#validUntil = Math.max(this.#validUntil, validUntil);
    this.#expiry ??= this.#watchExpiry();
  }

  /** It is gone, or counts as gone: holders lose their locks, and waiters start again. */
  end(cause: unknown): void {
    if (this.ended) return;
    this.ended = true;
    this.#expiry?.cancel();
    const holds = [...this.holds.values()];
    for (const hold of holds) hold.lose(cause);
    for (const listener of this.#endListeners) listener(holds);
    this.#endListeners.clear();
  }

  /** Calls back at its end, with what was held, or at once when it has ended already. @returns how to stop listening */
  onEnd(listener: (holds: readonly EntryHold[]) => void): () => void {
    if (this.ended) listener([]);
    else this.#endListeners.add(listener);
    return () => this.#endListeners.delete(listener);
  }

  #watchExpiry(): Timer {
    return systemClock.after(Math.max(1, this.validUntil - systemClock.now()), () => {
      // What arrived while the process was blocked is read first.
      setImmediate(() => {
        this.#expiry = undefined;
        if (this.alive) this.#expiry = this.#watchExpiry();
        else this.end(this.silence());
      });
    });
  }
}

/** A lock, held for as long as its session lives and its entry exists. */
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

  /** Its entry is gone, or its session. */
  lose(cause: unknown): void {
    if (this.#lost) return;
    this.#lost = true;
    if (this.session.holds.get(this.owner) === this) this.session.holds.delete(this.owner);
    this.onLost?.(cause);
  }
}
