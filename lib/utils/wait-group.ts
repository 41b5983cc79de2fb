/** Counts operations in progress, so that their completion can be awaited. */
export class WaitGroup {
  #count = 0;
  readonly #waiters: (() => void)[] = [];

  get isIdle(): boolean {
    return this.#count === 0;
  }

  add(): void {
    this.#count += 1;
  }

  done(): void {
    this.#count -= 1;
    while (this.#count === 0 && this.#waiters.length > 0) this.#waiters.pop()?.();
  }

  async idle(): Promise<void> {
    while (this.#count > 0) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }
}
