import type { Clock, RecordStore, Timer } from '../core/contract/index.js';

/** Renews the lease of a run until it is over. */
export class LeaseKeeper {
  #timer: Timer | undefined;
  #stopped = false;

  constructor(
    private readonly clock: Clock,
    private readonly records: RecordStore,
    private readonly key: string,
    private readonly owner: string,
    private readonly ttl: number,
  ) {
    this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#stopped) return;
    this.#timer = this.clock.after(this.ttl / 3, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    // Without an answer the next one tries again. A lease that is gone shows when the result is to be stored.
    const extended = await this.records.extend(this.key, this.owner, this.ttl).catch(() => true);
    if (extended) this.#schedule();
  }
}
