/** Tracks the queue entry that one owner in this process has, or may have. */
export class OwnerRecord {
  /** Whether the entry is being removed. It is then not reused, and its deletion is not a lost lock. */
  leaving = false;
  #removals = 0;

  /** Whether the last removal has failed and must be retried. */
  get removalPending(): boolean {
    return this.leaving && this.#removals === 0;
  }

  /** Runs a removal. Removals may overlap, because an earlier one may miss an entry that was requested after it. */
  async remove(removal: () => Promise<boolean>): Promise<boolean> {
    this.leaving = true;
    this.#removals += 1;
    try {
      return await removal();
    } finally {
      this.#removals -= 1;
    }
  }
}
