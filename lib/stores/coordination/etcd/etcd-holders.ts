import {
  isListed,
  type ListedKey,
  type ListRequest,
  type StoreHolder,
  type StoreInspection,
} from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { holdersIn } from '../../common/holder-limit.js';
import { parseEntryValue } from '../queue-entry.js';
import { EtcdNames, limitOf, type KeyRange } from './etcd-names.js';
import { all, first, found, foundAll, leaseTime, put, remove, type EtcdKeyValue } from './etcd-protocol.js';
import { EtcdRequests } from './etcd-requests.js';

const MAX_ATTEMPTS = 20;
const PAGE_SIZE = 1_000;

/** Inspects, lists and force-releases the locks of any process. */
export class EtcdHolders {
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
  ) {}

  async inspect(queue: KeyRange): Promise<StoreInspection | undefined> {
    const { reply } = await this.requests.txn({ success: [first(queue)] });
    const holder = found(reply, 0);
    if (holder === undefined) return undefined;
    // `count` covers the whole range, regardless of the request's limit.
    const length = Number(reply.responses[0]?.response_range?.count);
    if (limitOf(holder) === 1) return { ...(await this.#describe(holder)), waiters: length - 1 };
    const [entries, limits] = await this.#holding(queue);
    const holders = await Promise.all(entries.map((entry) => this.#describe(entry)));
    return holders[0] && { ...holders[0], waiters: length - holders.length, holders, limit: Math.min(...limits) };
  }

  async list(request: ListRequest): Promise<ListedKey[]> {
    const listed: ListedKey[] = [];
    const { start, end } = this.names.all;
    for (let from = start; ;) {
      const page = { key: from, range_end: end, limit: PAGE_SIZE, sort_target: 'Key', sort_order: 'Ascend' };
      const { reply } = await this.requests.txn({ success: [{ request_range: page }] });
      const entries = foundAll(reply, 0);
      for (const { key: name, value } of entries) {
        // The entries of a queue are adjacent, so this skips the rest of a listed queue.
        if (name.compare(from) < 0) continue;
        from = Buffer.concat([name, Buffer.of(0)]);
        const queue = this.names.queueOf(name);
        const { key } = parseEntryValue(value);
        if (queue === undefined || key === undefined) continue;
        from = queue.end;
        if (!isListed(key, request)) continue;
        const seen = await this.inspect(queue);
        if (seen !== undefined) listed.push({ ...seen, key });
        if (listed.length === request.limit) return listed;
      }
      if (entries.length < PAGE_SIZE) return listed;
    }
  }

  async remove(queue: KeyRange, owner?: string): Promise<boolean> {
    for (let attempts = MAX_ATTEMPTS; attempts > 0; attempts -= 1) {
      const [holding] = await this.#holding(queue);
      const entries = holding.filter((entry) => owner === undefined || ownerOf(entry) === owner);
      if (entries.length === 0) return false;
      const removals = await Promise.all(entries.map((entry) => this.requests.removeExactly(entry)));
      // If a request was retried, its first attempt may have removed the entry.
      if (!removals.some(({ reply, repeated }) => reply.succeeded || repeated)) continue;
      // If this fails, a holder finds out after its next keep-alive.
      await Promise.allSettled(new Set(entries.map(({ lease }) => lease)).values().map((lease) => this.#notify(lease)));
      return true;
    }
    throw new LockStoreError(`etcd: the holder changed during each of ${MAX_ATTEMPTS} attempts to remove it`);
  }

  /** Watches see only deletions, and one transaction cannot both create and delete a name. */
  async #notify(lease: string): Promise<void> {
    const name = this.names.eviction(lease);
    await this.requests.txn({ success: [put(name, '', lease)] });
    await this.requests.txn({ success: [remove(name)] });
  }

  async #holding(queue: KeyRange): Promise<[readonly EtcdKeyValue[], readonly number[]]> {
    const { reply } = await this.requests.txn({ success: [all(queue)] });
    const entries = foundAll(reply, 0);
    const limits = entries.map(limitOf);
    const count = holdersIn(limits);
    return [entries.slice(0, count), limits.slice(0, count)];
  }

  async #describe(entry: EtcdKeyValue): Promise<StoreHolder> {
    const { reply: lease } = await this.requests.request((rpc, options) =>
      rpc.leaseTimeToLive({ ID: entry.lease, keys: false }, options),
    );
    const remaining = leaseTime(lease);
    return {
      owner: ownerOf(entry),
      label: parseEntryValue(entry.value).label,
      remaining: remaining > 0 ? remaining : undefined,
      fence: BigInt(entry.create_revision),
    };
  }
}

const ownerOf = ({ key, value }: EtcdKeyValue): string => parseEntryValue(value).owner ?? String(key);
