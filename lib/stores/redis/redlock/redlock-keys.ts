/** Builds the Redis keys, channels and vote values for one prefix. */
export class RedlockKeys {
  readonly #prefix: string;
  /** Whether the prefix is empty. Keys then match those of the `redlock` package, and values carry no label. */
  readonly isPlain: boolean;

  constructor(prefix: string) {
    this.isPlain = prefix === '';
    this.#prefix = this.isPlain ? '' : `${prefix}:`;
  }

  lock(key: string): string {
    return this.#prefix + key;
  }

  /**
   * Returns the channel on which releases of the key are published. Clients do not add their `keyPrefix` to channels.
   */
  channel(key: string): string {
    return `${this.#prefix}released:${key}`;
  }

  /** The channel on which every process hears of forced releases. No key is empty, and an ACL for keys covers it. */
  get evictions(): string {
    return this.channel('');
  }

  /**
   * Returns the stored value of a vote: `owner:round:label`, `owner:round` without a label, or `owner` if the round is
   * also 0.
   */
  value(owner: string, round: number, label: string): string {
    if (!this.isPlain && label !== '') return `${owner}:${round}:${label}`;
    return round === 0 ? owner : `${owner}:${round}`;
  }
}
