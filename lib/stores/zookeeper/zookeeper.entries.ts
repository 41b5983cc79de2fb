import { systemClock } from '../../core/contract/index.js';
import type { EntryHold } from '../shared/queue/live.session.js';
import { OwnerRecord } from '../shared/queue/owner.record.js';
import type { Entry, QueueClaim } from '../shared/queue/queue.dialect.js';
import type { ClientManager } from './zookeeper.client-manager.js';
import type { ZookeeperConnection } from './zookeeper.connection.js';
import { codeOf, isUnknown, unlessGone, ZK } from './zookeeper.errors.js';
import type { KeyNodes } from './zookeeper.key-nodes.js';
import { entryData, namePrefix, type EntryName } from './zookeeper.names.js';
import type { SessionListener, ZookeeperSession } from './zookeeper.session-keeper.js';

/** ms. Most locks are not held for long enough to be worth a watch. */
const WATCH_AFTER = 50;

/** The node of an entry of this process. */
export interface EntryNode extends Entry {
  readonly owner: string;
  readonly parent: string;
  readonly path: string;
  readonly sessionId: string;
  /** 0 until its node has been read. */
  fence: bigint;
  readonly notify: () => void;
}

type Appended = readonly [EntryNode, readonly EntryName[]];

class ZookeeperRecord extends OwnerRecord {
  constructor(
    readonly key: string,
    /** `undefined`: a request to make it had no answer, or it was not found. Only the queue itself shows whether there is one. */
    public node: EntryNode | undefined,
  ) {
    super();
  }
}

/** The entries that this process has made, or may have made: where all of them are created, found, watched and removed. */
export class EntryRegistry implements SessionListener {
  /** By owner, until its entry is known to be gone. */
  readonly #records = new Map<string, ZookeeperRecord>();
  readonly #unwatched: EntryNode[] = [];

  constructor(
    private readonly clients: ClientManager,
    private readonly keyNodes: KeyNodes,
  ) {
    clients.listener = this;
  }

  /** The node of an owner's entry, as far as it is known. */
  nodeOf(owner: string): EntryNode | undefined {
    return this.#records.get(owner)?.node;
  }

  /** An entry that the owner has in this session already. Any other of the owner is removed. */
  async find(session: ZookeeperSession, { key, owner }: QueueClaim): Promise<EntryNode | undefined> {
    const record = this.#records.get(owner);
    if (!record) return undefined;
    if (record.leaving) {
      await this.leave(owner);
      return undefined;
    }
    const { sessionId } = session.connection;
    if (record.node?.sessionId === sessionId) return record.node;
    const parent = this.keyNodes.pathOf(key);
    return this.clients.reading(session, async (connection) => {
      let found: EntryNode | undefined;
      for (const { name } of await ownEntries(connection, parent, owner)) {
        const node = this.#node(parent, name, owner, sessionId);
        if (!found && (await this.read(connection, node))) found = node;
        else await connection.calls.remove(node.path);
      }
      this.#records.delete(owner);
      if (found) this.#records.set(owner, new ZookeeperRecord(key, found));
      return found;
    });
  }

  /**
   * Appends an entry and reads the queue, in one round trip. `undefined`: the node of the key has gone meanwhile, or the entry.
   *
   * The queue is read behind one's own create, on the same connection: a server that has carried that out knows everything that came
   * before it. So no earlier entry can be missing. One that has gone since may still be listed: it is then watched, and found gone.
   */
  async append(connection: ZookeeperConnection, claim: QueueClaim): Promise<Appended | undefined> {
    const { key, owner, label } = claim;
    const parent = this.keyNodes.pathOf(key);
    const { calls } = connection;
    // From the moment in which it may exist.
    const record = new ZookeeperRecord(key, undefined);
    this.#records.set(owner, record);
    const [made, appended, listed] = await Promise.allSettled([
      this.keyNodes.make(parent, connection),
      calls.append(`${parent}/${namePrefix(claim)}`, entryData(label, key)),
      calls.queue(parent),
    ]);
    if (appended.status === 'rejected') {
      const reason: unknown = appended.reason;
      if (!isUnknown(reason) && this.#records.get(owner) === record) this.#records.delete(owner);
      if (codeOf(reason) === ZK.noNode) {
        await this.keyNodes.missing(parent, connection, made.status === 'rejected' ? made.reason : undefined);
        return undefined;
      }
      throw reason;
    }
    const { path, stat } = appended.value;
    const node = this.#node(parent, path.slice(path.lastIndexOf('/') + 1), owner, connection.sessionId);
    record.node = node;
    // It may have been abandoned meanwhile.
    this.#records.set(owner, record);
    if (listed.status === 'rejected') throw listed.reason;
    if (stat) {
      node.fence = stat.czxid.readBigInt64BE();
      this.#watchLater(node);
    } else if (!(await this.read(connection, node))) return undefined;
    return [node, listed.value];
  }

  /** Reads an entry and watches it. `false`: as far as this server knows it is gone, or another session's. The next look asks the leader. */
  async read(connection: ZookeeperConnection, node: EntryNode): Promise<boolean> {
    const read = await unlessGone(connection.watches.read(node.path, node.notify));
    if (read?.node.stat.ephemeralOwner.toString('hex') === node.sessionId) {
      node.fence = read.node.stat.czxid.readBigInt64BE();
      return true;
    }
    const record = this.#records.get(node.owner);
    if (record?.node === node) record.node = undefined;
    return false;
  }

  /** @returns whether there was one. Rejects when that is not known: then it is tried again at the next keep-alive. */
  async leave(owner: string): Promise<boolean> {
    const record = this.#records.get(owner);
    // Nothing was ever sent for it.
    if (record === undefined) return false;
    const existed = await record.remove(() => this.#remove(record, owner));
    if (this.#records.get(owner) === record) this.#records.delete(owner);
    return existed;
  }

  /** The session ended with these holds. The server may still keep it: then their entries must not block others. */
  sessionEnded(holds: readonly EntryHold[]): void {
    for (const { owner } of holds) {
      const record = this.#records.get(owner);
      if (record) record.leaving = true;
    }
    if (this.clients.current?.connection.ended) this.#records.clear();
  }

  sessionAlive(): void {
    for (const [owner, record] of this.#records) {
      if (record.removalPending) this.leave(owner).catch(() => undefined);
    }
  }

  /** Removes all, in a session that goes on. */
  async removeAll({ calls }: ZookeeperConnection): Promise<void> {
    const records = [...this.#records.values()];
    for (const record of records) record.leaving = true;
    await Promise.allSettled(records.map(async ({ node }) => node && calls.remove(node.path)));
  }

  #node(parent: string, id: string, owner: string, sessionId: string): EntryNode {
    const path = `${parent}/${id}`;
    const node = { id, owner, parent, path, sessionId, fence: 0n, notify: () => this.#check(node) };
    return node;
  }

  /** Reads it again, and watches it: its holder loses the lock when somebody else has removed it. */
  #check(node: EntryNode): void {
    const record = this.#records.get(node.owner);
    const connection = this.clients.current?.connection;
    if (record?.node !== node || record.leaving) return;
    if (!connection || connection.ended || connection.sessionId !== node.sessionId) return;
    this.clients
      .reading(undefined, (present) => this.read(present, node))
      .then(
        (exists) => {
          if (exists || record.leaving) return;
          const hold = this.clients.current?.holds.get(node.owner);
          if (hold?.entry === node) hold.lose(new Error('its entry was removed, by force or by hand'));
        },
        () => this.#watchLater(node),
      );
  }

  #watchLater(node: EntryNode): void {
    this.#unwatched.push(node);
    if (this.#unwatched.length > 1) return;
    systemClock.after(WATCH_AFTER, () => {
      for (const { notify } of this.#unwatched.splice(0)) notify();
    });
  }

  async #remove({ key, node }: ZookeeperRecord, owner: string): Promise<boolean> {
    const connection = await this.clients.ready();
    const { calls } = connection;
    if (node) {
      const existed = await calls.remove(node.path);
      this.keyNodes.used(node.parent, connection);
      // One of an earlier session counted as lost long ago.
      return existed && node.sessionId === connection.sessionId;
    }
    // Behind whatever was sent for this owner: a session's requests are carried out in their order, those of an earlier connection not at all.
    const parent = this.keyNodes.pathOf(key);
    const own = await ownEntries(connection, parent, owner);
    return (await Promise.all(own.map(({ name }) => calls.remove(`${parent}/${name}`)))).includes(true);
  }
}

async function ownEntries({ calls }: ZookeeperConnection, parent: string, owner: string): Promise<EntryName[]> {
  return (await calls.freshQueue(parent)).filter((entry) => entry.owner === owner);
}
