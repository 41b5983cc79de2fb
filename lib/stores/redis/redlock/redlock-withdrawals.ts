import { systemClock, type Timer } from '../../../core/contract/index.js';

/** Beyond this number, the oldest withdrawals are dropped, and their votes are left to expire. */
const MAX_PENDING_WITHDRAWALS = 10_000;
const WITHDRAWAL_BATCH_SIZE = 100;
const WITHDRAWAL_RETRY_DELAY_MS = 250;

interface Withdrawal {
  readonly key: string;
  readonly owner: string;
  readonly round: number;
}

/** Retries the withdrawals that one node has not confirmed. */
export class PendingWithdrawals {
  readonly #pending = new Map<string, Withdrawal>();
  #isFlushing = false;
  #retry: Timer | undefined;
  #isClosed = false;

  constructor(private readonly withdraw: (withdrawal: Withdrawal) => Promise<unknown>) {}

  enqueue(withdrawal: Withdrawal): void {
    if (this.#isClosed) return;
    this.#pending.delete(withdrawal.owner);
    this.#pending.set(withdrawal.owner, withdrawal);
    const [oldest] = this.#pending.keys();
    if (this.#pending.size > MAX_PENDING_WITHDRAWALS && oldest !== undefined) this.#pending.delete(oldest);
    this.#retryLater();
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    this.#pending.clear();
  }

  async #flush(): Promise<void> {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    try {
      while (this.#pending.size > 0) {
        const oldest = this.#pending.values().take(WITHDRAWAL_BATCH_SIZE).toArray();
        await Promise.all(oldest.map((each) => this.#send(each)));
      }
    } catch {
      this.#retryLater();
    } finally {
      this.#isFlushing = false;
    }
  }

  async #send(withdrawal: Withdrawal): Promise<void> {
    await this.withdraw(withdrawal);
    // A newer withdrawal of the same owner must stay.
    if (this.#pending.get(withdrawal.owner) === withdrawal) this.#pending.delete(withdrawal.owner);
  }

  #retryLater(): void {
    if (this.#isClosed) return;
    this.#retry ??= systemClock.after(WITHDRAWAL_RETRY_DELAY_MS, () => {
      this.#retry = undefined;
      void this.#flush();
    });
  }
}
