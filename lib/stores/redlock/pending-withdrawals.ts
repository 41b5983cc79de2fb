import { systemClock, type Timer } from '../../core/contract/index.js';

/** A vote that a node may have given, and that has to be withdrawn there. */
export interface Withdrawal {
  readonly key: string;
  readonly owner: string;
  readonly round: number;
}

// Those beyond are left to their leases.
const MOST = 10_000;
const AT_ONCE = 100;
const RETRY = 250;

/** Withdrawals that one node has not answered. They are sent again until it does. */
export class PendingWithdrawals {
  readonly #pending = new Map<string, Withdrawal>();
  #flushing = false;
  #retry: Timer | undefined;
  #closed = false;

  constructor(private readonly withdraw: (withdrawal: Withdrawal) => Promise<unknown>) {}

  get size(): number {
    return this.#pending.size;
  }

  enqueue(withdrawal: Withdrawal): void {
    if (this.#closed) return;
    this.#pending.delete(withdrawal.owner);
    this.#pending.set(withdrawal.owner, withdrawal);
    const [oldest] = this.#pending.keys();
    if (this.#pending.size > MOST && oldest !== undefined) this.#pending.delete(oldest);
    this.#retryLater();
  }

  /** Sends all. */
  async flush(): Promise<void> {
    if (this.#flushing) return;
    this.#flushing = true;
    try {
      while (this.#pending.size > 0) {
        const oldest = [...this.#pending.values()].slice(0, AT_ONCE);
        await Promise.all(oldest.map((each) => this.#send(each)));
      }
    } catch {
      this.#retryLater();
    } finally {
      this.#flushing = false;
    }
  }

  close(): void {
    this.#closed = true;
    this.#retry?.cancel();
    this.#pending.clear();
  }

  async #send(withdrawal: Withdrawal): Promise<void> {
    await this.withdraw(withdrawal);
    // Unless it was asked for again meanwhile.
    if (this.#pending.get(withdrawal.owner) === withdrawal) this.#pending.delete(withdrawal.owner);
  }

  #retryLater(): void {
    if (this.#closed) return;
    this.#retry ??= systemClock.after(RETRY, () => {
      this.#retry = undefined;
      void this.flush();
    });
  }
}
