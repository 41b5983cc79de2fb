import type { ListedKey, ListRequest, StoreHolder, StoreInspection } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import { makerOf } from '../shared/queue/entry.value.js';
import { holdersIn } from '../shared/queue/queue.dialect.js';
import type { EtcdKeyValue } from './etcd.client.js';
import { limitOf, type EtcdNames, type KeyRange } from './etcd.names.js';
import { all, first, found, foundAll, leaseTime } from './etcd.protocol.js';
import type { EtcdRequests } from './etcd.requests.js';

// The holder may change between two requests, but not for ever.
const MOST_TRIES = 20;
const PAGE = 1_000;

/** Who has the keys, seen from outside. */
export class EtcdHolders {
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
  ) {}

  async inspect(queue: KeyRange): Promise<StoreInspection | undefined> {
    const { reply } = await this.requests.txn({ success: [first(queue)] });
    const holder = found(reply, 0);
    if (holder === undefined) return undefined;
    // Of all, whatever the limit of the range was.
    const length = Number(reply.responses[0]?.response_range?.count);
    if (limitOf(holder) === 1) return { ...(await this.#shown(holder)), waiters: length - 1 };
    const [entries, limits] = await this.#holding(queue);
    const holders = await Promise.all(entries.map((entry) => this.#shown(entry)));
    return holders[0] && { ...holders[0], waiters: length - holders.length, holders, limit: Math.min(...limits) };
  }

  /** In the order of their hashes. */
  async list({ prefix, limit }: ListRequest): Promise<ListedKey[]> {
    const listed: ListedKey[] = [];
    const { start, end } = this.names.all;
    for (let from = start; ;) {
      const page = { key: from, range_end: end, limit: PAGE, sort_target: 'Key', sort_order: 'Ascend' };
      const { reply } = await this.requests.txn({ success: [{ request_range: page }] });
      const entries = foundAll(reply, 0);
      for (const { key: name, value } of entries) {
        const queue = this.names.queueOf(name);
        // Those of one queue follow one another.
        if (queue.start.compare(from) < 0) continue;
        from = queue.end;
        const { key } = makerOf(value);
        const seen = key?.startsWith(prefix) ? await this.inspect(queue) : undefined;
        if (seen !== undefined && key !== undefined) listed.push({ ...seen, key });
        if (listed.length === limit) return listed;
      }
      if (entries.length < PAGE) return listed;
    }
  }

  /** Removes the entries of all holders. */
  async remove(queue: KeyRange): Promise<boolean> {
    for (let tries = MOST_TRIES; tries > 0; tries -= 1) {
      const [entries] = await this.#holding(queue);
      if (entries.length === 0) return false;
      const removals = await Promise.all(entries.map((entry) => this.requests.removeExactly(entry)));
      // Without an answer to the first of several tries, that one has done it, or the holder itself.
      if (removals.some(({ reply, repeated }) => reply.succeeded || repeated)) return true;
    }
    throw new LockUnavailableError('etcd: the holder has changed at every try to remove it');
  }

  /** The entries that have the key, and how many holders each allows. */
  async #holding(queue: KeyRange): Promise<[readonly EtcdKeyValue[], readonly number[]]> {
    const { reply } = await this.requests.txn({ success: [all(queue)] });
    const entries = foundAll(reply, 0);
    const limits = entries.map(limitOf);
    const count = holdersIn(limits);
    return [entries.slice(0, count), limits.slice(0, count)];
  }

  async #shown(entry: EtcdKeyValue): Promise<StoreHolder> {
    const { reply: lease } = await this.requests.ask((client, options) =>
      client.leaseClient.leaseTimeToLive({ ID: entry.lease, keys: false }, options),
    );
    const remaining = leaseTime(lease);
    const { owner, label } = makerOf(entry.value);
    return {
      owner: owner ?? String(entry.key),
      label,
      remaining: remaining > 0 ? remaining : undefined,
      fence: BigInt(entry.create_revision),
    };
  }
}
