import { bounded } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { show } from '../../../utils/show.js';
import { creatingContainers, returningStats, withoutRetries, type Created } from './node-zookeeper-client-internals.js';
import type { RawClient, Done, Stat } from './zookeeper-driver.js';
import { codeOf, isUnknown, unlessGone, ZK } from './zookeeper-errors.js';
import { parseEntryName, type EntryName } from './zookeeper-names.js';
import type { ZookeeperSettings } from './zookeeper-options.js';

/** The server deletes a container after its last child. */
export const MODE = { persistent: 0, ephemeralSequential: 3, container: 4 } as const;

export interface NodeData {
  readonly data: Buffer | undefined;
  readonly stat: Stat;
}

/**
 * Sends requests in call order, each with a timeout. The client must be connected: otherwise it queues requests
 * indefinitely, and later sends them ahead of its credentials.
 */
export class ZookeeperRequests {
  readonly #client: RawClient;
  readonly #containers: RawClient;
  readonly #appending: RawClient;

  constructor(
    client: RawClient,
    private readonly address: string,
    private readonly settings: Pick<ZookeeperSettings, 'commandTimeout' | 'acl'>,
  ) {
    this.#client = withoutRetries(client);
    this.#containers = creatingContainers(this.#client);
    this.#appending = returningStats(this.#client);
  }

  /** The returned path may or may not include the chroot. */
  async append(prefix: string, data: Buffer): Promise<Created> {
    const created = await this.#send<unknown>((done) =>
      this.#appending.create(prefix, data, this.settings.acl, MODE.ephemeralSequential, done),
    );
    const { path, stat } = Object(created) as Partial<Record<keyof Created, unknown>>;
    if (typeof path !== 'string') throw this.#malformedReply('create()', `the path ${show(path)}`);
    if (!isStat(stat)) throw this.#malformedReply('create()', `the stat ${show(stat)}`);
    return { path, stat };
  }

  create(path: string, mode: number): Promise<unknown> {
    const client = mode === MODE.container ? this.#containers : this.#client;
    return this.#send((done) => client.create(path, Buffer.alloc(0), this.settings.acl, mode, done));
  }

  /** Reads a queue in arrival order. The server may lag behind the leader, but not behind what this client has seen. */
  async queue(parent: string): Promise<EntryName[]> {
    const entries = (await this.children(parent)).map(parseEntryName);
    if (entries.every(hasSequence)) return entries.sort((a, b) => a.sequence - b.sequence);
    // The creation zxid orders any nodes, at the cost of a read for each.
    const dated = await Promise.all(
      entries.map(async (entry) => {
        const node = await unlessGone(this.data(`${parent}/${entry.name}`));
        return node ? [{ ...entry, czxid: node.stat.czxid }] : [];
      }),
    );
    return dated.flat().sort((a, b) => a.czxid.compare(b.czxid));
  }

  async children(parent: string): Promise<string[]> {
    const children = this.#send<string[]>((done) => this.#client.getChildren(parent, undefined, done));
    const names = await unlessGone<string[], string[]>(children, []);
    // A malformed reply must not be mistaken for an empty queue.
    if (Array.isArray(names) && names.every((name) => typeof name === 'string')) return names;
    throw this.#malformedReply('getChildren()', show(names));
  }

  /** The preceding write makes a lagging server catch up, which matters after a reconnect. */
  async freshQueue(parent: string): Promise<EntryName[]> {
    const [, queue] = await Promise.all([this.barrier(), this.queue(parent)]);
    return queue;
  }

  /** Avoids exists(), which on a deleted node leaves a watch that never fires. */
  async data(path: string, watcher?: () => void): Promise<NodeData> {
    const node = await this.#send<NodeData>((done) =>
      this.#client.getData(path, watcher, (error, data, stat) => done(error, { data, stat })),
    );
    if (isStat(node.stat)) return node;
    throw this.#malformedReply('getData()', `the stat ${show(node.stat)}`);
  }

  async remove(path: string): Promise<boolean> {
    const removed = this.#send<true>((done) => this.#client.remove(path, -1, (error) => done(error, true)));
    return unlessGone(removed, false);
  }

  /**
   * Sends a no-op write, which passes through the leader and a quorum. Its reply proves that the session is alive, and
   * that later reads on this connection are at least as recent. `sync` guarantees less, and the library lacks it.
   */
  async barrier(timeout = this.settings.commandTimeout): Promise<void> {
    try {
      const check = this.#client.transaction().check('/', -1);
      await this.#send<unknown>((done) => check.commit((error) => done(error, undefined)), timeout);
    } catch (error) {
      // A rejected write has also passed through the leader.
      if (isUnknown(error) || codeOf(error) === ZK.sessionExpired) throw error;
    }
  }

  #send<T>(start: (done: Done<[T]>) => void, timeout = this.settings.commandTimeout): Promise<T> {
    const call = (): Promise<T> =>
      new Promise((resolve, reject) => {
        start((error, value) => (error ? reject(error) : resolve(value)));
      });
    const late = (): Error => new LockStoreError(`zookeeper at ${this.address} did not reply within ${timeout} ms`);
    return bounded(call, { timeout, late });
  }

  #malformedReply(method: string, reply: string): LockStoreError {
    return new LockStoreError(
      `zookeeper at ${this.address}: unexpected reply to ${method}: ${reply}. Check the client for a wrapper or a patch that changes replies`,
      { retryable: false },
    );
  }
}

function hasSequence(entry: EntryName): entry is EntryName & { readonly sequence: number } {
  return entry.sequence !== undefined;
}

function isStat(value: unknown): value is Stat {
  const { czxid, ephemeralOwner } = Object(value) as Partial<Record<keyof Stat, unknown>>;
  return Buffer.isBuffer(czxid) && Buffer.isBuffer(ephemeralOwner);
}
