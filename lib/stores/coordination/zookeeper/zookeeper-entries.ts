import { systemClock } from '../../../core/contract/index.js';
import type { EntryHold } from '../live-session.js';
import type { EntryRequest } from '../queue-dialect.js';
import { EntryState, type Entry } from '../queue-entry.js';
import type { ZookeeperConnection } from './zookeeper-client.js';
import { codeOf, isUnknown, unlessGone, ZK } from './zookeeper-errors.js';
import type { KeyNodes } from './zookeeper-key-nodes.js';
import { entryValue, namePrefix, type EntryName } from './zookeeper-names.js';
import { reserve } from './zookeeper-session-size.js';
import type { ZookeeperSessions, SessionListener, ZookeeperSession } from './zookeeper-sessions.js';

/** The delay before a holder watches its own node. Most locks are released sooner. */
const WATCH_DELAY_MS = 50;

export interface EntryNode extends Entry {
  readonly owner: string;
  readonly parent: string;
  readonly path: string;
  readonly sessionId: string;
  /** The node's creation zxid; 0 until the node has been read. */
  fence: bigint;
  readonly notify: () => void;
}

type Appended = readonly [EntryNode, readonly EntryName[]];

class ZookeeperEntryState extends EntryState {
  constructor(
    readonly key: string,
    /** If `undefined`, only the queue shows whether the node exists. */
    public node: EntryNode | undefined,
    /** The function that {@link reserve} has returned. */
    readonly free: () => void,
  ) {
    super();
  }
}

/** Creates, finds, watches and removes the queue entries of this process. */
export class ZookeeperEntries implements SessionListener {
  /** The states by owner, each kept until its entry is known to be gone. */
  readonly #states = new Map<string, ZookeeperEntryState>();
  readonly #unwatched: EntryNode[] = [];

  constructor(
    private readonly sessions: ZookeeperSessions,
    private readonly keyNodes: KeyNodes,
  ) {
    sessions.listener = this;
  }

  nodeOf(owner: string): EntryNode | undefined {
    return this.#states.get(owner)?.node;
  }

  /** Finds the owner's entry in this session, and removes the owner's other entries. */
  async find(session: ZookeeperSession, { key, owner }: EntryRequest): Promise<EntryNode | undefined> {
    const state = this.#states.get(owner);
    if (!state) return undefined;
    if (state.leaving) {
      await this.leave(owner);
      return undefined;
    }
    const { sessionId } = session.connection;
    if (state.node?.sessionId === sessionId) return state.node;
    const parent = this.keyNodes.pathOf(key);
    return this.sessions.reading(session, async (connection) => {
      let found: EntryNode | undefined;
      for (const { name } of await ownEntries(connection, parent, owner)) {
        const node = this.#node(parent, name, owner, sessionId);
        if (!found && (await this.read(connection, node))) found = node;
        else await connection.requests.remove(node.path);
      }
      if (found) this.#states.set(owner, new ZookeeperEntryState(key, found, state.free));
      else this.#forget(owner, state);
      return found;
    });
  }

  /**
   * Appends an entry and reads the queue in one round trip. Returns `undefined` if the key's node is missing.
   *
   * The read follows the create on the same connection, so it includes every earlier entry. The watch detects one that
   * has since been deleted.
   */
  async append(connection: ZookeeperConnection, request: EntryRequest): Promise<Appended | undefined> {
    const { key, owner, label } = request;
    const parent = this.keyNodes.pathOf(key);
    const { requests } = connection;
    const prefix = `${parent}/${namePrefix(request)}`;
    // Registered first, because the node may exist even if no reply arrives.
    const state = new ZookeeperEntryState(key, undefined, reserve(connection, prefix));
    this.#states.set(owner, state);
    const [made, appended, listed] = await Promise.allSettled([
      this.keyNodes.make(parent, connection),
      requests.append(prefix, entryValue(label, key)),
      requests.queue(parent),
    ]);
    if (appended.status === 'rejected') {
      const reason: unknown = appended.reason;
      if (!isUnknown(reason)) this.#forget(owner, state);
      if (codeOf(reason) === ZK.noNode) {
        await this.keyNodes.missing(parent, connection, made.status === 'rejected' ? made.reason : undefined);
        return undefined;
      }
      throw reason;
    }
    const { path, stat } = appended.value;
    const node = this.#node(parent, path.slice(path.lastIndexOf('/') + 1), owner, connection.sessionId);
    node.fence = stat.czxid.readBigInt64BE();
    state.node = node;
    // The state may have been removed during the request.
    this.#states.set(owner, state);
    if (listed.status === 'rejected') throw listed.reason;
    this.#watchLater(node);
    return [node, listed.value];
  }

  /**
   * Reads and watches an entry. Returns `false` if this server finds it missing or owned by another session; the next
   * lookup then goes through the leader.
   */
  async read(connection: ZookeeperConnection, node: EntryNode): Promise<boolean> {
    const read = await unlessGone(connection.watches.read(node.path, node.notify));
    if (read?.node.stat.ephemeralOwner.toString('hex') === node.sessionId) {
      node.fence = read.node.stat.czxid.readBigInt64BE();
      return true;
    }
    const state = this.#states.get(node.owner);
    if (state?.node === node) state.node = undefined;
    return false;
  }

  /** If this rejects, the removal is retried at the next keep-alive. */
  async leave(owner: string): Promise<boolean> {
    const state = this.#states.get(owner);
    if (state === undefined) return false;
    const existed = await state.remove(() => this.#remove(state, owner));
    this.#forget(owner, state);
    return existed;
  }

  /** The server may have kept the session, so the entries of lost holds must be removed. */
  sessionEnded(holds: readonly EntryHold[]): void {
    for (const { owner } of holds) {
      const state = this.#states.get(owner);
      if (state) state.leaving = true;
    }
    if (this.sessions.current?.connection.ended) this.#states.clear();
  }

  sessionAlive(): void {
    for (const [owner, state] of this.#states) {
      if (state.removalPending) this.leave(owner).catch(() => undefined);
    }
  }

  async removeAll({ requests }: ZookeeperConnection): Promise<void> {
    const states = [...this.#states.values()];
    for (const state of states) state.leaving = true;
    await Promise.allSettled(states.map(async ({ node, free }) => node && requests.remove(node.path).then(free)));
  }

  #forget(owner: string, state: ZookeeperEntryState): void {
    state.free();
    if (this.#states.get(owner) === state) this.#states.delete(owner);
  }

  #node(parent: string, id: string, owner: string, sessionId: string): EntryNode {
    const path = `${parent}/${id}`;
    const node = { id, owner, parent, path, sessionId, fence: 0n, notify: () => this.#check(node) };
    return node;
  }

  /** Watches the node again. If it was deleted externally, its holder loses the lock. */
  #check(node: EntryNode): void {
    const state = this.#states.get(node.owner);
    const connection = this.sessions.current?.connection;
    if (state?.node !== node || state.leaving) return;
    if (!connection || connection.ended || connection.sessionId !== node.sessionId) return;
    this.sessions
      .reading(undefined, (present) => this.read(present, node))
      .then(
        (exists) => {
          if (exists || state.leaving) return;
          const hold = this.sessions.current?.holds.get(node.owner);
          if (hold?.entry !== node) return;
          // The application may never release a lock that it has lost.
          state.free();
          hold.lose(new Error('its node was deleted by forceRelease() or by another client'));
        },
        () => this.#watchLater(node),
      );
  }

  #watchLater(node: EntryNode): void {
    this.#unwatched.push(node);
    if (this.#unwatched.length > 1) return;
    systemClock.after(WATCH_DELAY_MS, () => {
      for (const { notify } of this.#unwatched.splice(0)) notify();
    });
  }

  async #remove({ key, node }: ZookeeperEntryState, owner: string): Promise<boolean> {
    const connection = await this.sessions.ready();
    const { requests } = connection;
    if (node) {
      const existed = await requests.remove(node.path);
      this.keyNodes.used(node.parent, connection);
      // A lock from an earlier session has already been reported as lost.
      return existed && node.sessionId === connection.sessionId;
    }
    // This read sees every create sent for the owner: a session's requests run in order, and those still pending from
    // an earlier connection never run.
    const parent = this.keyNodes.pathOf(key);
    const own = await ownEntries(connection, parent, owner);
    return (await Promise.all(own.map(({ name }) => requests.remove(`${parent}/${name}`)))).includes(true);
  }
}

async function ownEntries({ requests }: ZookeeperConnection, parent: string, owner: string): Promise<EntryName[]> {
  return (await requests.freshQueue(parent)).filter((entry) => entry.owner === owner);
}
