import {
  isListed,
  type HolderInfo,
  type ListedKey,
  type ListRequest,
  type StoreHolder,
  type StoreInspection,
} from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { blockersOf, holdersIn } from '../../common/holder-limit.js';
import type { Opening } from '../../common/lifecycle.js';
import type { Entered, EntryRequest, QueueDialect, QueuePosition } from '../queue-dialect.js';
import { holderIn, parseEntryValue, type Entry } from '../queue-entry.js';
import { ZookeeperEntries, type EntryNode } from './zookeeper-entries.js';
import { toLockError, unlessGone } from './zookeeper-errors.js';
import { KeyNodes } from './zookeeper-key-nodes.js';
import { parseEntryName, type EntryName } from './zookeeper-names.js';
import type { ZookeeperSettings } from './zookeeper-options.js';
import type { ZookeeperRequests } from './zookeeper-requests.js';
import { ZookeeperSessions, type ZookeeperSession } from './zookeeper-sessions.js';

const MAX_ATTEMPTS = 5;

/**
 * The arguments for `check()` of a transaction, which then succeeds only while the lock's node exists. The client must
 * have the same chroot as the store, and permission to read the lock's nodes.
 */
export type ZookeeperClause = readonly [path: string, version: -1];

/** Implements lock queues in ZooKeeper, as the ephemeral sequential children of a key's node. */
export class ZookeeperDialect implements QueueDialect<ZookeeperSession, ZookeeperClause> {
  readonly name = 'zookeeper';
  readonly address: string;
  readonly description: string;
  readonly #sessions: ZookeeperSessions;
  readonly #keyNodes: KeyNodes;
  readonly #entries: ZookeeperEntries;

  constructor(settings: ZookeeperSettings) {
    this.#sessions = new ZookeeperSessions(settings);
    this.address = this.#sessions.address;
    this.description = `${this.address}, root "${settings.root}"`;
    this.#keyNodes = new KeyNodes(settings.root);
    this.#entries = new ZookeeperEntries(this.#sessions, this.#keyNodes);
  }

  open(opening: Opening): Promise<void> {
    return this.#sessions.open((connection) => this.#keyNodes.open(connection), opening);
  }

  close(reason: LockStoreError): Promise<void> {
    return this.#sessions.close(reason, (connection) => this.#entries.removeAll(connection));
  }

  session(): Promise<ZookeeperSession> {
    return this.#sessions.get();
  }

  async enter(session: ZookeeperSession, request: EntryRequest): Promise<Entered> {
    const connection = await this.#sessions.ready(session);
    const { requests } = connection;
    const parent = this.#keyNodes.pathOf(request.key);
    for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts += 1) {
      request.signal.throwIfAborted();
      const found = await this.#entries.find(session, request);
      if (!found && !(await this.#keyNodes.admits(parent, connection))) {
        return { entry: undefined, holder: await holderOf(requests, parent, await requests.queue(parent)) };
      }
      const [entry, queue] = found ? [found] : ((await this.#entries.append(connection, request)) ?? []);
      if (!entry) continue;
      if (parseEntryName(entry.id).sequence === undefined) {
        // This entry must never hold the key, because a process that sorts by sequence numbers could overtake it.
        this.#keyNodes.exhausted(parent, entry.fence);
        await this.leave(request.owner);
        continue;
      }
      if (queue) return this.#entered(requests, request, entry, queue);
      const position = await this.poll(session, request, entry);
      if (position.kind !== 'gone') return { entry, position };
    }
    throw new LockStoreError(
      `zookeeper at ${this.address}: the lock's node was deleted during each of ${MAX_ATTEMPTS} attempts to create it`,
    );
  }

  async poll(session: ZookeeperSession, { owner }: EntryRequest, { id }: Entry): Promise<QueuePosition> {
    const node = this.#entries.nodeOf(owner);
    if (node?.id !== id) return { kind: 'gone' };
    return this.#sessions.reading(session, async (connection) => {
      const { requests } = connection;
      const [exists, queue] = await Promise.all([this.#entries.read(connection, node), requests.queue(node.parent)]);
      return exists ? positionOf(requests, node, queue) : { kind: 'gone' };
    });
  }

  async watch(session: ZookeeperSession, key: string, ahead: string, notify: () => void): Promise<() => void> {
    return this.#sessions.reading(session, async ({ watches }) => {
      const read = await unlessGone(watches.read(`${this.#keyNodes.pathOf(key)}/${ahead}`, notify));
      if (read) return read.stop;
      notify();
      return () => undefined;
    });
  }

  leave(owner: string): Promise<boolean> {
    return this.#entries.leave(owner);
  }

  clauseOf(key: string, { id }: Entry): ZookeeperClause {
    return [`${this.#keyNodes.pathOf(key)}/${id}`, -1];
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.#sessions.reading(undefined, ({ requests }) => inspect(requests, this.#keyNodes.pathOf(key)));
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.#sessions.reading(undefined, async ({ requests }) => {
      const listed: ListedKey[] = [];
      for (const parent of await this.#keyNodes.all(requests)) {
        const key = await keyOf(requests, parent);
        if (key === undefined || !isListed(key, request)) continue;
        const seen = await inspect(requests, parent);
        if (seen !== undefined) listed.push({ ...seen, key });
        if (listed.length === request.limit) break;
      }
      return listed;
    });
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    const { requests } = await this.#sessions.ready();
    const parent = this.#keyNodes.pathOf(key);
    const holders = holdersOf(await requests.freshQueue(parent)).filter(
      (each) => owner === undefined || each.owner === owner,
    );
    const removed = await Promise.all(holders.map(({ name }) => requests.remove(`${parent}/${name}`)));
    return removed.includes(true);
  }

  toLockError(error: unknown): LockError {
    return toLockError(error, this.address);
  }

  /** Returns the position of a new entry, or removes it if it is blocked and must not wait. */
  async #entered(
    requests: ZookeeperRequests,
    request: EntryRequest,
    entry: EntryNode,
    queue: readonly EntryName[],
  ): Promise<Entered> {
    if (!request.wait && !holdersOf(queue).some(({ name }) => name === entry.id)) {
      const [holder] = await Promise.all([holderOf(requests, entry.parent, queue), this.leave(request.owner)]);
      return { entry: undefined, holder };
    }
    return { entry, position: await positionOf(requests, entry, queue) };
  }
}

function holdersOf(queue: readonly EntryName[]): readonly EntryName[] {
  return queue.slice(0, holdersIn(queue.map(({ limit }) => limit)));
}

async function positionOf(
  requests: ZookeeperRequests,
  { id, parent }: EntryNode,
  queue: readonly EntryName[],
): Promise<QueuePosition> {
  const index = queue.findIndex(({ name }) => name === id);
  const own = queue[index];
  if (own === undefined) return { kind: 'gone' };
  const ahead = blockersOf(queue.slice(0, index), own.limit).map(({ name }) => name);
  if (ahead.length === 0) return { kind: 'first' };
  return { kind: 'behind', ahead, holder: await holderOf(requests, parent, queue) };
}

async function holderOf(
  requests: ZookeeperRequests,
  parent: string,
  [first]: readonly EntryName[],
): Promise<HolderInfo | undefined> {
  const node = first && (await unlessGone(requests.data(`${parent}/${first.name}`)).catch(() => undefined));
  return holderIn(node?.data);
}

async function keyOf(requests: ZookeeperRequests, parent: string): Promise<string | undefined> {
  for (const name of await requests.children(parent)) {
    const { key } = parseEntryValue((await unlessGone(requests.data(`${parent}/${name}`)))?.data);
    if (key !== undefined) return key;
  }
  return undefined;
}

async function inspect(requests: ZookeeperRequests, parent: string): Promise<StoreInspection | undefined> {
  for (let attempts = MAX_ATTEMPTS; attempts > 0; attempts -= 1) {
    const queue = await requests.freshQueue(parent);
    const entries = holdersOf(queue);
    const nodes = await Promise.all(entries.map(({ name }) => unlessGone(requests.data(`${parent}/${name}`))));
    const holders = nodes.flatMap((node, index): StoreHolder[] => {
      if (!node) return [];
      const { label } = parseEntryValue(node.data);
      return [{ owner: entries[index]?.owner, label, fence: node.stat.czxid.readBigInt64BE() }];
    });
    const [first] = holders;
    const waiters = queue.length - entries.length;
    const limit = Math.min(...entries.map((entry) => entry.limit));
    if (first) return limit === 1 ? { ...first, waiters } : { ...first, waiters, holders, limit };
    if (queue.length === 0) return undefined;
    // The holders have released the key in the meantime, so read their successors.
  }
  return undefined;
}
