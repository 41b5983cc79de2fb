import { slotOf } from '../client/redis-client.js';

/**
 * The Redis key names under one prefix. A lock and its queue share a hash tag, and so a cluster slot. Names cannot
 * collide: only a lock ends in `}`, and a counter's tag has no colon after the prefix.
 *
 * Every key contains `::`, because `clear()` of Keyv, which Nest's cache uses, deletes all strings without it.
 */
export class RedisKeys {
  readonly start: string;
  readonly #lockPrefix: string;
  readonly #counters: FenceCounters | undefined;
  readonly #counter: string;
  /** The prefix of each process's wake-up channel. Clients add no `keyPrefix` to channels. */
  readonly wake: string;
  /** The channel for forced releases. */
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

  lockStart(start: string): string {
    return this.#lockPrefix + start;
  }

  /** The inverse of {@link lock}. The name may start with the client's `keyPrefix`. */
  keyOf(name: string): string | undefined {
    const at = name.indexOf(this.#lockPrefix);
    return at >= 0 && name.endsWith('}') ? name.slice(at + this.#lockPrefix.length, -1) : undefined;
  }

  queue(key: string): string {
    return `${this.#lockPrefix}${key}}:queue`;
  }

  holders(key: string): string {
    return `${this.#lockPrefix}${key}}:holders`;
  }

  /** Keys share a counter (one per slot in a cluster), so that counters do not accumulate. */
  fence(key: string): string {
    return this.#counters?.forSlot(slotOf(this.lock(key))) ?? this.#counter;
  }

  /** Keys in the same slot may be passed to one script. */
  slot(key: string): number {
    return this.#counters ? slotOf(this.lock(key)) : 0;
  }
}

/**
 * Names one fence counter per cluster slot. A slot cannot be chosen directly, so candidate names are hashed until one
 * falls into it.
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
      // The first match wins, so that every process picks the same name.
      this.#names.getOrInsert(slotOf(name), name);
    }
  }
}
