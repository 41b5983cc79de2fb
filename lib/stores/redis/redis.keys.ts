import { slotOf } from '../redis-client/redis.client.js';

/**
 * A counter for each slot of a cluster. All keys of a script must be in one slot, and which slot a name falls into cannot
 * be chosen: names are tried until one falls into the slot that is wanted, and each is kept for the slot that it fell into.
 */
class FenceCounters {
  readonly #names = new Map<number, string>();
  #tried = 0;

  constructor(private readonly prefix: string) {}

  forSlot(slot: number): string {
    for (;;) {
      const found = this.#names.get(slot);
      if (found !== undefined) return found;
      const name = `{${this.prefix}#${this.#tried}}:fence`;
      this.#tried += 1;
      const other = slotOf(name);
      // The first name counts: every process must find the same.
      if (!this.#names.has(other)) this.#names.set(other, name);
    }
  }
}

/**
 * The physical names below one prefix.
 *
 * A lock and its queue share a hash tag, so that they are in one slot of a cluster. A lock ends in `}`, a queue in
 * `}:queue`, and a counter's tag has no colon after the prefix: no key can be made to look like another's.
 */
export class RedisKeys {
  /** What the name of each lock, queue and set of holders begins with. */
  readonly #start: string;
  readonly #counters: FenceCounters | undefined;
  readonly #counter: string;
  /** What the name of a process's own channel begins with. Clients do not add their `keyPrefix` to channels. */
  readonly wake: string;

  constructor(prefix: string, { clustered }: { readonly clustered: boolean }) {
    this.#start = `{${prefix}:`;
    this.#counters = clustered ? new FenceCounters(prefix) : undefined;
    this.#counter = `{${prefix}}:fence`;
    this.wake = `${prefix}:wake:`;
  }

  lock(key: string): string {
    return `${this.#start}${key}}`;
  }

  /** What the names of the locks begin with whose keys begin with `start`. */
  lockStart(start: string): string {
    return this.#start + start;
  }

  /** The key of a lock, or `undefined` when this is the name of something else. A client may have put its `keyPrefix` before it. */
  keyOf(name: string): string | undefined {
    const at = name.indexOf(this.#start);
    return at >= 0 && name.endsWith('}') ? name.slice(at + this.#start.length, -1) : undefined;
  }

  queue(key: string): string {
    return `${this.#start}${key}}:queue`;
  }

  /** Where several owners may hold the key together. */
  holders(key: string): string {
    return `${this.#start}${key}}:holders`;
  }

  /**
   * The counter of fencing tokens: one for all keys, or in a cluster for all keys of a slot, so that their number does not
   * grow with the keys.
   */
  fence(key: string): string {
    return this.#counters?.forSlot(slotOf(this.lock(key))) ?? this.#counter;
  }

  /** Keys of one group may go into one script. */
  group(key: string): number {
    return this.#counters ? slotOf(this.lock(key)) : 0;
  }
}
