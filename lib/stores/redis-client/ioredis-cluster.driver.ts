import { LockUnavailableError } from '../../core/errors/index.js';
import { OWN_CONNECTION, retryStrategy } from './client.options.js';
import { explained, IoredisConnection, IoredisDriver, IoredisListener, type Address } from './ioredis.driver.js';
import { slotOf, type Corkable, type IoredisClient, type IoredisCluster } from './redis.client.js';
import type { ConnectionListener, ListeningConnection, Receive, RedisDriver, RedisNode } from './redis.driver.js';

/** A `Cluster` of ioredis: one of our own, set up like the user's. Its library follows slots that move. */
export class IoredisClusterDriver extends IoredisConnection<IoredisCluster> implements RedisDriver {
  readonly clustered = true;
  readonly ordered = false;
  readonly advice = 'it was closed';
  #first = '';
  /** The node that was tried last. */
  #tried: Address | undefined;

  constructor(template: IoredisCluster) {
    const { redisOptions } = template.options as { redisOptions?: object };
    const own = template.duplicate([], {
      lazyConnect: true,
      enableOfflineQueue: false,
      clusterRetryStrategy: retryStrategy,
      // A command is given up after a second: it must not be carried out much later.
      maxRedirections: 6,
      redisOptions: { ...redisOptions, ...OWN_CONNECTION },
    }) as IoredisCluster;
    super(own, true);
    this.client.on('+node', (node) => (this.#tried = (node as IoredisClient).options));
  }

  get address(): string {
    this.#first ||= addressOf(this.client.nodes('master')[0]);
    return this.#first ? `${this.#first} and its cluster` : 'a cluster';
  }

  override listen(listener: ConnectionListener): () => void {
    return super.listen(explained(listener, () => this.#tried));
  }

  node(key: string): Promise<RedisNode> {
    const slot = slotOf(key);
    const address = this.client.slots[slot]?.[0];
    const client = this.client.nodes('master').find((node) => addressOf(node) === address);
    if (client) return Promise.resolve(new IoredisDriver(client, false));
    this.relocate();
    return Promise.reject(new LockUnavailableError(`redis at ${this.address}: no node is known for slot ${slot}`));
  }

  masters(): Promise<RedisNode[]> {
    return Promise.resolve(this.client.nodes('master').map((node) => new IoredisDriver(node, false)));
  }

  relocate(): void {
    this.client.refreshSlotsCache();
  }

  protected override streams(): Corkable[] {
    return this.client.nodes('master').flatMap(({ stream }) => stream ?? []);
  }

  /**
   * Listens at any one node, each of which receives what is published at the others, and at another one when that ends. A `Cluster`
   * that is subscribed makes no pause: while no node can be reached it tries thousands of times a second.
   */
  listener(receive: Receive): ListeningConnection {
    const nodes = this.client.nodes('master');
    const node = nodes[Math.floor(Math.random() * nodes.length)];
    return node ? new ClusterListener(this.client, node, receive) : NO_NODE;
  }
}

class ClusterListener extends IoredisListener {
  // A node that has left may go on, but receives nothing any more.
  readonly #left = (node: unknown): void => {
    if (addressOf(node as IoredisClient) === addressOf(this.client)) this.client.disconnect();
  };

  constructor(
    private readonly cluster: IoredisCluster,
    node: IoredisClient,
    receive: Receive,
  ) {
    // It does not come back by itself: the next one listens elsewhere.
    super(node, receive, null);
    cluster.on('-node', this.#left);
  }

  /** There are other nodes. */
  override get ended(): boolean {
    return false;
  }

  override destroy(): void {
    this.cluster.off('-node', this.#left);
    super.destroy();
  }
}

/** Ends as soon as it is listened to, so that nodes are looked for again after a pause. */
const NO_NODE: ListeningConnection = {
  ready: false,
  ended: false,
  start: () => undefined,
  listen: ({ ended }) => {
    setImmediate(ended);
    return () => undefined;
  },
  subscribe: () => Promise.reject(new Error('no node is known')),
  unsubscribe: () => Promise.resolve(),
  destroy: () => undefined,
};

/** `host:port`; '' where there is no node. */
function addressOf(node: IoredisClient | undefined): string {
  if (!node) return '';
  const { host, port } = node.options as { host?: string; port?: number };
  return `${host}:${port}`;
}
