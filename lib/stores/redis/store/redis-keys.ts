import { slotOf } from '../client/redis-client.js';

/**
 * Builds the Redis key names under one prefix.
 *
 * A lock and its queue share a hash tag, so that they are in the same cluster slot. Names cannot collide: a lock ends
 * in `}`, a queue ends in `}:queue`, and a counter's tag has no colon after the prefix.
 *
 * Every key contains `::`, because `clear()` of Keyv, on which Nest's cache is built, deletes all strings without it.
 */
export class RedisKeys {
  /** The common prefix of all keys. */
  readonly start: string;
  /** The common prefix of all locks, queues and holder hashes. */
  readonly #lockPrefix: string;
  readonly #counters: FenceCounters | undefined;
  readonly #counter: string;
  /** The prefix of the per-process wake-up channels. Clients do not add their `keyPrefix` to channels. */
  readonly wake: string;
  /** The channel on which every process hears of forced releases. */
  readonly evictions: string;

  constructor(prefix: string, { clustered }: { readonly clustered: boolean }) {
    this.start = `{${prefix}`;
    this.#lockPrefix = `{${prefix}::`;
    this.#counters = clustered ? new FenceCounters(prefix) : undefined;
    this.#counter = `{${prefix}}::fence`;
    this.wake = `${prefix}:wake:`;
    this.evictions = `${this.wake}all`;
  }

  lock(key: string): string {
    return `${this.#lockPrefix}${key}}`;
  }

  /** Returns the name prefix of all locks whose keys start with `start`. */
  lockStart(start: string): string {
    return this.#lockPrefix + start;
  }

  /**
   * Returns the lock key in a Redis name, or `undefined` if it does not name a lock. The name may start with the
   * client's `keyPrefix`.
   */
  keyOf(name: string): string | undefined {
    const at = name.indexOf(this.#lockPrefix);
    return at >= 0 && name.endsWith('}') ? name.slice(at + this.#lockPrefix.length, -1) : undefined;
  }

  queue(key: string): string {
    return `${this.#lockPrefix}${key}}:queue`;
  }

  /** Returns the name of the hash that lists the holders of a shared lock. */
  holders(key: string): string {
    return `${this.#lockPrefix}${key}}:holders`;
  }

  /**
   * Returns the name of the key's fence counter. All keys share one counter (one per slot in a cluster), so counters do
   * not accumulate.
   */
  fence(key: string): string {
    return this.#counters?.forSlot(slotOf(this.lock(key))) ?? this.#counter;
  }

  /** Returns the key's hash slot, or 0 outside a cluster. Keys in the same slot may be passed to one script. */
  slot(key: string): number {
    return this.#counters ? slotOf(this.lock(key)) : 0;
  }
}

/**
 * Names one fence counter per cluster slot. All keys of a script must be in one slot, and a slot cannot be chosen
 * directly, so candidate names are hashed until one falls into the wanted slot. The other candidates are cached for
 * their own slots.
 */
class FenceCounters {
  readonly #names = new Map<number, string>();
  #tried = 0;

  constructor(private readonly prefix: string) {}

  forSlot(slot: number): string {
    for (;;) {
      const found = this.#names.get(slot);
      if (found !== undefined) return found;
      const name = `{${this.prefix}#${this.#tried}}::fence`;
      this.#tried += 1;
      const other = slotOf(name);
      // The first match wins, so that every process picks the same name.
      if (!this.#names.has(other)) this.#names.set(other, name);
    }
  }
}
