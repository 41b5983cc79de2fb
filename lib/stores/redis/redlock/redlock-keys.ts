/** Builds the Redis keys, channels and vote values for one prefix. */
export class RedlockKeys {
  readonly #prefix: string;
  /** Without a prefix, keys match those of the `redlock` package, and values carry no label. */
  readonly isPlain: boolean;

  constructor(prefix: string) {
    this.isPlain = prefix === '';
    this.#prefix = this.isPlain ? '' : `${prefix}:`;
  }

  lock(key: string): string {
    return this.#prefix + key;
  }

  channel(key: string): string {
    return `${this.#prefix}released:${key}`;
  }

  /** The channel for forced releases. No key is empty, and the ACL for releases covers it. */
  get evictions(): string {
    return this.channel('');
  }

  value(owner: string, round: number, label: string): string {
    if (!this.isPlain && label !== '') return `${owner}:${round}:${label}`;
    return round === 0 ? owner : `${owner}:${round}`;
  }
}
