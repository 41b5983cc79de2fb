const MIN_ADDITIONS = 256;

/**
 * Removes the entries of leases that have expired without a release. It scans only after as many additions as the last
 * scan has left entries, so each addition costs constant time, and no timer is needed.
 */
export class Pruner {
  #additionsLeft = MIN_ADDITIONS;

  /** @param prune removes the expired entries, and returns how many remain */
  constructor(private readonly prune: () => number) {}

  /** Must precede the addition, because an incomplete entry can look expired. */
  beforeAddition(): void {
    this.#additionsLeft -= 1;
    if (this.#additionsLeft === 0) this.#additionsLeft = Math.max(MIN_ADDITIONS, this.prune());
  }
}
