const BLOCKED_FOR_MS = 10_000;

/**
 * The keys whose last write has failed, as it does when another transaction has locked the row. Each further write
 * would occupy a connection for a whole timeout, so a few such keys could leave none for the others.
 */
export class BlockedKeys {
  readonly #until = new Map<string, number>();

  has(key: string): boolean {
    return this.#until.size > 0 && performance.now() < (this.#until.get(key) ?? 0);
  }

  async track<T>(key: string, write: Promise<T>): Promise<T> {
    try {
      const result = await write;
      this.#until.delete(key);
      return result;
    } catch (error) {
      const now = performance.now();
      for (const [other, until] of this.#until) if (until <= now) this.#until.delete(other);
      this.#until.set(key, now + BLOCKED_FOR_MS);
      throw error;
    }
  }
}
