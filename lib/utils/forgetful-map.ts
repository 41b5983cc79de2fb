/**
 * A map for what may be forgotten, such as a cache. It empties itself when it is full, which costs no bookkeeping.
 * Only `set()` applies the limit: `getOrInsert()` bypasses it.
 */
export class ForgetfulMap<K, V> extends Map<K, V> {
  constructor(private readonly limit: number) {
    super();
  }

  override set(key: K, value: V): this {
    if (this.size >= this.limit && !this.has(key)) this.clear();
    return super.set(key, value);
  }
}
