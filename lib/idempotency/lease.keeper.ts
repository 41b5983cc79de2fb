import type { RecordStore } from '../core/contract/index.js';

/** Renews the lease of a run until it is over. */
export class LeaseKeeper {
  #timer: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(
    private readonly records: RecordStore,
    private readonly key: string,
    private readonly owner: string,
    private readonly ttl: number,
  ) {
    this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
  }

  #schedule(): void {
    if (this.#stopped) return;
    this.#timer = setTimeout(() => void this.#renew(), this.ttl / 3).unref();
  }

  async #renew(): Promise<void> {
    // Without an answer the next one tries again. A lease that is gone shows when the result is to be stored.
    const extended = await this.records.extend(this.key, this.owner, this.ttl).catch(() => true);
    if (extended) this.#schedule();
  }
}
