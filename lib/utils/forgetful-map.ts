/** A cache that empties itself when full, which needs no bookkeeping. `getOrInsert()` bypasses the limit. */
export class ForgetfulMap<K, V> extends Map<K, V> {
  constructor(private readonly limit: number) {
    super();
  }

  override set(key: K, value: V): this {
    if (this.size >= this.limit && !this.has(key)) this.clear();
    return super.set(key, value);
  }
}
