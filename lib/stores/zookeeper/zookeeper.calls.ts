import { LockUnavailableError } from '../../core/errors/index.js';
import { show } from '../../core/options/duration.js';
import { bounded } from '../shared/bounded.js';
import type { ClientCalls, Done, Stat } from './zookeeper.client.js';
import { codeOf, isUnknown, unlessGone, ZK } from './zookeeper.errors.js';
import { queueOf, type EntryName } from './zookeeper.names.js';
import type { ZookeeperSettings } from './zookeeper.options.js';
import { creatingContainers, tellingStats, withoutRetries, type Created } from './zookeeper.protocol-extensions.js';

/** Kinds of nodes. The server removes a container by itself once it has had children and has none any more. */
export const MODE = { persistent: 0, ephemeralSequential: 3, container: 4 } as const;

export interface NodeData {
  readonly data: Buffer | undefined;
  readonly stat: Stat;
}

/**
 * The requests of a client, each bounded in time. They are sent in the order of the calls, at once: the caller makes sure that the
 * client is connected, because it would queue them without a bound, also ahead of its own credentials.
 */
export class Calls {
  readonly #client: ClientCalls;
  readonly #containers: ClientCalls;
  readonly #appending: ClientCalls;

  constructor(
    client: ClientCalls,
    private readonly address: string,
    private readonly settings: Pick<ZookeeperSettings, 'commandTimeout' | 'acl'>,
  ) {
    this.#client = withoutRetries(client);
    this.#containers = creatingContainers(this.#client);
    this.#appending = tellingStats(this.#client);
  }

  /** Appends an entry to a queue. Its path may be with the chroot or without it. */
  async append(prefix: string, data: Buffer): Promise<Created> {
    const created = await this.#send<string | Created>((done) =>
      this.#appending.create(prefix, data, this.settings.acl, MODE.ephemeralSequential, done),
    );
    const { path, stat } =
      typeof created === 'string' ? { path: created, stat: undefined } : (Object(created) as Partial<Created>);
    if (typeof path !== 'string') throw this.#notUnderstood('create()', `the path ${show(path)}`);
    return { path, stat };
  }

  create(path: string, mode: number): Promise<unknown> {
    const client = mode === MODE.container ? this.#containers : this.#client;
    return this.#send((done) => client.create(path, Buffer.alloc(0), this.settings.acl, mode, done));
  }

  /** The queue below a key's node, as the server that is asked knows it: it may lag behind, but not behind what this client has seen. */
  async queue(parent: string): Promise<EntryName[]> {
    return queueOf(await this.children(parent));
  }

  async children(parent: string): Promise<string[]> {
    const children = this.#send<string[]>((done) => this.#client.getChildren(parent, undefined, done));
    const names = await unlessGone<string[], string[]>(children, []);
    // Without its names a queue that is full would look empty.
    if (Array.isArray(names) && names.every((name) => typeof name === 'string')) return names;
    throw this.#notUnderstood('getChildren()', show(names));
  }

  /** The queue as it is now: behind a write of one's own, also on a new connection, to a server that lags behind the last one. */
  async freshQueue(parent: string): Promise<EntryName[]> {
    const [, queue] = await Promise.all([this.barrier(), this.queue(parent)]);
    return queue;
  }

  /** Not exists(): for a node that is gone, that would set a watch for its creation, which never comes. */
  async data(path: string, watcher?: () => void): Promise<NodeData> {
    const node = await this.#send<NodeData>((done) =>
      this.#client.getData(path, watcher, (error, data, stat) => done(error, { data, stat })),
    );
    const { czxid, ephemeralOwner } = Object(node.stat) as Partial<Record<keyof Stat, unknown>>;
    if (Buffer.isBuffer(czxid) && Buffer.isBuffer(ephemeralOwner)) return node;
    throw this.#notUnderstood('getData()', `the stat ${show(node.stat)}`);
  }

  /** @returns whether it existed */
  async remove(path: string): Promise<boolean> {
    const removed = this.#send<true>((done) => this.#client.remove(path, -1, (error) => done(error, true)));
    return unlessGone(removed, false);
  }

  /**
   * A write that changes nothing. It goes through the leader and a majority, so that its answer says that this session is alive *there*,
   * and what is read behind it on the same connection is no older than it. The library has no `sync`, which promises less.
   */
  async barrier(timeout = this.settings.commandTimeout): Promise<void> {
    try {
      const check = this.#client.transaction().check('/', -1);
      await this.#send<unknown>((done) => check.commit((error) => done(error, undefined)), timeout);
    } catch (error) {
      // A refusal has gone the same way.
      if (isUnknown(error) || codeOf(error) === ZK.sessionExpired) throw error;
    }
  }

  #send<T>(start: (done: Done<[T]>) => void, timeout = this.settings.commandTimeout): Promise<T> {
    const call = (): Promise<T> =>
      new Promise((resolve, reject) => {
        start((error, value) => (error ? reject(error) : resolve(value)));
      });
    const late = (): Error =>
      new LockUnavailableError(`zookeeper at ${this.address} gave no answer within ${timeout} ms`);
    return bounded(call, { timeout, late });
  }

  #notUnderstood(call: string, answer: string): LockUnavailableError {
    return new LockUnavailableError(
      `zookeeper at ${this.address}: ${call} answered with ${answer}, which is not understood. Its client changes answers`,
      { retryable: false },
    );
  }
}
