import type { EventEmitter } from 'node:events';
import { LockStoreError } from '../../../core/errors/index.js';
import {
  IoredisCommands,
  IoredisConnection,
  IoredisSubscriber,
  OWN_CONNECTION_OPTIONS,
  withFailureReason,
  type Address,
} from './ioredis-driver.js';
import {
  followCredentials,
  guardTlsSockets,
  masterAddress,
  refreshSlotMap,
  requireSlotMap,
} from './ioredis-internals.js';
import { slotOf, type IoredisClient, type IoredisCluster } from './redis-client.js';
import {
  reconnectDelay,
  type ConnectionListener,
  type Receive,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';

interface Credentials {
  readonly username?: string | null;
  readonly password?: string | null;
}

type DnsLookup = (hostname: string, callback: (error?: Error | null, ...result: unknown[]) => void) => void;

/** Drives a duplicate of an ioredis `Cluster`. */
export class IoredisClusterDriver extends IoredisConnection<IoredisCluster> implements RedisDriver {
  readonly clustered = true;
  readonly ordered = false;
  /** The first node that was tried, which names the cluster in messages. */
  #first = '';
  #lastTriedNode: Address | undefined;

  constructor(template: IoredisCluster) {
    const currentOptions = () => (template.options as { redisOptions?: Credentials }).redisOptions;
    const redisOptions = { ...currentOptions() };
    const { dnsLookup } = template.options as { dnsLookup: DnsLookup };
    // ioredis retries an unknown host without emitting its error.
    const reportingLookup: DnsLookup = (hostname, callback) =>
      dnsLookup(hostname, (error, ...result) => {
        if (error) own.emit('error', error);
        callback(error, ...result);
      });
    const own = template.duplicate([], {
      dnsLookup: reportingLookup,
      lazyConnect: true,
      enableOfflineQueue: false,
      clusterRetryStrategy: reconnectDelay,
      // A command must not run long after its caller has timed out.
      maxRedirections: 6,
      // A node must not connect before the listener below has prepared it.
      redisOptions: { ...redisOptions, ...OWN_CONNECTION_OPTIONS, lazyConnect: true },
    }) as IoredisCluster & Pick<EventEmitter, 'emit'>;
    super(own);
    this.client.on('+node', (added) => {
      const node = added as IoredisClient;
      const { username, password } = node.options as Credentials;
      this.#first ||= addressOf(node);
      this.#lastTriedNode = node.options;
      guardTlsSockets(node, { ...node.options });
      // Credentials in the address of a start-up node take precedence.
      if (password === redisOptions.password && (username ?? undefined) === redisOptions.username)
        followCredentials(node, currentOptions);
    });
  }

  get address(): string {
    return this.#first ? `${this.#first} and its cluster` : 'a cluster';
  }

  override listen(listener: ConnectionListener): () => void {
    return super.listen(withFailureReason(listener, () => this.#lastTriedNode));
  }

  node(key: string, prefix = this.keyPrefix): Promise<RedisNode> {
    return Promise.try(() => {
      const slot = slotOf(prefix + key);
      const address = masterAddress(this.client, slot);
      const client = this.client.nodes('master').find((node) => addressOf(node) === address);
      if (client) return new IoredisCommands(client);
      requireSlotMap(this.client);
      this.relocate();
      throw new LockStoreError(`redis at ${this.address}: no node is known for slot ${slot}`);
    });
  }

  nodeAddress(key: string): string | undefined {
    return masterAddress(this.client, slotOf(this.keyPrefix + key));
  }

  masters(): Promise<RedisNode[]> {
    return Promise.resolve(this.client.nodes('master').map((node) => new IoredisCommands(node)));
  }

  relocate(): void {
    refreshSlotMap(this.client);
  }

  /**
   * Every node receives all messages, so any will do. A subscribed `Cluster` would reconnect thousands of times a
   * second while no node is reachable.
   */
  subscriber(receive: Receive): Subscriber {
    const nodes = this.client.nodes('master');
    const node = nodes[Math.floor(Math.random() * nodes.length)];
    return node ? new IoredisClusterSubscriber(this.client, node, receive) : NO_NODE;
  }
}

class IoredisClusterSubscriber extends IoredisSubscriber {
  // A node that has left the cluster may keep running, but receives no more messages.
  readonly #onNodeRemoved = (node: unknown): void => {
    if (addressOf(node as IoredisClient) === addressOf(this.client)) this.client.disconnect();
  };

  constructor(
    private readonly cluster: IoredisCluster,
    node: IoredisClient,
    receive: Receive,
  ) {
    // No automatic reconnect: the next subscriber picks another node.
    super(node, receive, null);
    cluster.on('-node', this.#onNodeRemoved);
  }

  override destroy(): void {
    this.cluster.off('-node', this.#onNodeRemoved);
    super.destroy();
  }
}

/** Ends immediately, so that the subscription is retried after a backoff. */
const NO_NODE: Subscriber = {
  ready: false,
  start: () => undefined,
  listen: ({ ended }) => {
    setImmediate(ended);
    return () => undefined;
  },
  subscribe: () => Promise.reject(new Error('no node is known')),
  unsubscribe: () => Promise.resolve(),
  destroy: () => undefined,
};

function addressOf(node: IoredisClient | undefined): string {
  if (!node) return '';
  const { host, port } = node.options as { host?: string; port?: number };
  return `${host}:${port}`;
}
