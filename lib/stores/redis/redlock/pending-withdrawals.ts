import { systemClock, type Timer } from '../../../core/contract/index.js';

/** A vote that a node may have granted, and that must be deleted from it. */
export interface Withdrawal {
  readonly key: string;
  readonly owner: string;
  readonly round: number;
}

/** Beyond this number, the oldest withdrawals are dropped, and their votes expire with their ttl. */
const MAX_PENDING = 10_000;
const BATCH_SIZE = 100;
const RETRY_DELAY_MS = 250;

/** Retries the withdrawals that one node has not confirmed, until it confirms them. */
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
    if (this.#pending.size > MAX_PENDING && oldest !== undefined) this.#pending.delete(oldest);
    this.#retryLater();
  }

  /** Sends all pending withdrawals in batches, and schedules a retry if one fails. */
  async flush(): Promise<void> {
    if (this.#flushing) return;
    this.#flushing = true;
    try {
      while (this.#pending.size > 0) {
        const oldest = [...this.#pending.values()].slice(0, BATCH_SIZE);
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
    // A newer withdrawal of the same owner may have been enqueued meanwhile, and must stay.
    if (this.#pending.get(withdrawal.owner) === withdrawal) this.#pending.delete(withdrawal.owner);
  }

  #retryLater(): void {
    if (this.#closed) return;
    this.#retry ??= systemClock.after(RETRY_DELAY_MS, () => {
      this.#retry = undefined;
      void this.flush();
    });
  }
}
