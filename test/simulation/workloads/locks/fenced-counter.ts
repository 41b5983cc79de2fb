/** A holder's copy of the value. */
export interface Snapshot {
  value: number;
}

/** A resource that is updated by read-modify-write, and rejects tokens below the largest one that it has seen. */
export class FencedCounter {
  value = 0;
  acceptedIncrements = 0;
  #token = 0n;

  read(token: bigint): Snapshot | undefined {
    return this.#stamp(token) ? { value: this.value } : undefined;
  }

  increment(token: bigint, snapshot: Snapshot): void {
    if (!this.#stamp(token)) return;
    snapshot.value += 1;
    this.value = snapshot.value;
    this.acceptedIncrements += 1;
  }

  #stamp(token: bigint): boolean {
    if (token < this.#token) return false;
    this.#token = token;
    return true;
  }
}
