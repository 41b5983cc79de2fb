import { EventEmitter } from 'node:events';
import { systemClock, type Timer } from '../../../core/contract/index.js';
import { bounded } from '../../../core/deadline.js';
import { KEEP_ALIVE_MS, NodeRedisCommands, withDefaultTypes, type NodeRedisSubscribable } from './node-redis-driver.js';
import { appliedKeyPrefix, rootNodesOf } from './node-redis-internals.js';
import { isNodeRedisCluster, slotOf, type NodeRedisGroup } from './redis-client.js';
import {
  listenTo,
  pingMasters,
  reconnectDelay,
  type ConnectionListener,
  type Receive,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';

const CONNECT_TIMEOUT_MS = 10_000;

// By default, a client waits without limit for a silent root node before it asks the next.
const ROOT_NODE_TIMEOUTS = { connectTimeout: 1_500, socketTimeout: 1_500 };

// A single connection to the master keeps commands in order.
const SENTINEL = { masterPoolSize: 1, replicaPoolSize: 0, reserveClient: false };

// duplicate() can replace these options, but not read or extend them.
const SILENT_SENTINEL_HINT =
  'waited for a reply. node-redis skips a silent sentinel only with ' +
  'sentinelClientOptions: { socket: { connectTimeout: 1500, socketTimeout: 1500 }, pingInterval: 500 }';

/**
 * Drives a duplicate of a node-redis Sentinel or Cluster client. Unlike node-redis, it retries the first connection.
 */
export class NodeRedisGroupDriver implements RedisDriver, RedisNode {
  readonly clustered: boolean;
  readonly ordered = false;
  readonly #events = new EventEmitter();
  #client: NodeRedisSubscribable<NodeRedisGroup>;
  #isConnecting = false;
  #isDestroyed = false;
  #retryTimer: Timer | undefined;
  #pings: Timer | undefined;

  constructor(
    private readonly template: NodeRedisGroup,
    private readonly isSubscriber = false,
  ) {
    this.clustered = isNodeRedisCluster(template);
    this.#events.setMaxListeners(0);
    this.#client = this.#createClient();
  }

  get address(): string {
    return this.clustered ? 'a cluster' : 'a sentinel';
  }

  get silenceHint(): string | undefined {
    return this.clustered ? undefined : SILENT_SENTINEL_HINT;
  }

  get keyPrefix(): string | undefined {
    return appliedKeyPrefix(this.template);
  }

  get status(): string {
    if (this.ready) return 'ready';
    return this.#isDestroyed ? 'closed' : 'connecting';
  }

  get ready(): boolean {
    return !this.#isDestroyed && !this.#isConnecting && this.#client.isOpen && this.#client.isReady;
  }

  get ended(): boolean {
    return this.#isDestroyed;
  }

  start(): void {
    if (this.#isConnecting || this.#isDestroyed || this.#client.isOpen) return;
    // Only TLS needs PINGs, but these clients do not reveal whether they use it. A subscriber is tested whenever a
    // caller waits.
    if (!this.isSubscriber) this.#pings ??= keepPinging(this);
    void this.#connect(1);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.#events, listener);
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return withDefaultTypes(this.#client).evalSha(sha, { keys: [...keys], arguments: [...args] });
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return withDefaultTypes(this.#client).eval(source, { keys: [...keys], arguments: [...args] });
  }

  async node(key: string, prefix = this.keyPrefix ?? ''): Promise<RedisNode> {
    if (!this.#client.getNodeClientForKey) return this;
    return new NodeRedisCommands(await this.#client.getNodeClientForKey(prefix + key));
  }

  nodeAddress(key: string): string | undefined {
    return this.#client.slots?.[slotOf((this.keyPrefix ?? '') + key)]?.master.address;
  }

  async masters(): Promise<RedisNode[]> {
    const { masters } = this.#client;
    if (!masters) return [this];
    const clients = await Promise.all(masters.map(async (node) => this.#client.nodeClient?.(node)));
    return clients.flatMap((client) => (client ? new NodeRedisCommands(client) : []));
  }

  /** node-redis refreshes the slot map only when a command that it has routed is redirected. */
  relocate(key: string): void {
    if (this.clustered) this.#client.sendCommand(key, false, ['GET', key]).catch(() => undefined);
  }

  /** Sends a command to the master of a Sentinel setup. */
  command(...args: readonly string[]): Promise<unknown> {
    return this.#client.sendCommand(false, [...args]);
  }

  /**
   * Uses a separate client, because a client's pub/sub connection cannot be replaced after it has missed a failover or
   * the network has dropped it.
   */
  subscriber(receive: Receive): Subscriber {
    const own = new NodeRedisGroupDriver(this.template, true);
    const onMessage = (message: string, channel: string): void => receive(channel, message);
    return {
      get ready() {
        return own.ready;
      },
      start: () => own.start(),
      listen: (events) => own.listen(events),
      subscribe: (channel) => own.#client.subscribe(channel, onMessage),
      unsubscribe: (channel) => own.#client.unsubscribe(channel),
      destroy: () => own.destroy(),
    };
  }

  quit(): Promise<unknown> {
    return this.#client.close();
  }

  destroy(): void {
    if (this.#isDestroyed) return;
    this.#isDestroyed = true;
    this.#retryTimer?.cancel();
    this.#pings?.cancel();
    this.#events.emit('end');
    discard(this.#client);
  }

  #createClient(): NodeRedisSubscribable<NodeRedisGroup> {
    const client = this.template.duplicate(
      this.clustered ? this.#clusterOptions() : SENTINEL,
    ) as NodeRedisSubscribable<NodeRedisGroup>;
    // The only connection of a cluster's subscriber has failed. The next subscriber picks another node.
    if (this.isSubscriber) client.on('node-error', () => this.#events.emit('end'));
    client.on('ready', () => this.#emit(client, 'ready'));
    // A Sentinel client resends its commands to the new primary, and stays ready. That is a reconnect to the store.
    client.on('topology-change', (event) => {
      if (!this.isSubscriber && this.ready && (event as { type?: string }).type === 'MASTER_CHANGE')
        this.#emit(client, 'ready');
    });
    let lastError: unknown;
    client.on('error', (error) => {
      // A cluster client emits the error of a root node twice, which would look like a failed retry.
      if (error !== lastError) this.#emit(client, 'error', error);
      lastError = error;
    });
    return client;
  }

  #clusterOptions(): object {
    // The options of a root node apply only to the connection that reads the slot map.
    const rootNodes = rootNodesOf(this.template)?.map((node) => ({
      ...node,
      socket: { ...ROOT_NODE_TIMEOUTS, ...node.socket },
    }));
    return { ...(rootNodes && { rootNodes }), ...(this.isSubscriber && { minimizeConnections: true }) };
  }

  #emit(client: NodeRedisSubscribable<NodeRedisGroup>, event: 'ready' | 'error', error?: unknown): void {
    if (client !== this.#client) return;
    if (event === 'ready' || this.#events.listenerCount('error') > 0) this.#events.emit(event, error);
  }

  /** Retries with a new client, because the state of a half-connected one is unknown. */
  async #connect(attempt: number): Promise<void> {
    const client = this.#client;
    this.#isConnecting = true;
    try {
      await bounded(() => client.connect(), {
        timeout: CONNECT_TIMEOUT_MS,
        late: (pending) => {
          // Otherwise, a connection that succeeds after the timeout would leak.
          pending.then(
            () => discard(client),
            () => undefined,
          );
          return new Error(`the client did not connect within ${CONNECT_TIMEOUT_MS} ms`);
        },
      });
    } catch (error) {
      this.#emit(client, 'error', error);
      discard(client);
      if (this.#isDestroyed) return;
      this.#client = this.#createClient();
      this.#retryTimer = systemClock.after(reconnectDelay(attempt), () => void this.#connect(attempt + 1));
      return;
    }
    if (this.#isDestroyed) {
      discard(client);
      return;
    }
    this.#isConnecting = false;
    this.#events.emit('ready');
  }
}

function discard(client: NodeRedisSubscribable<NodeRedisGroup>): void {
  // It fails if the client is already closed.
  Promise.try(() => client.destroy()).catch(() => undefined);
}

/**
 * Keeps connections from being idle. The `pingInterval` of node-redis cannot be set for a cluster's nodes, and reports
 * a failed PING as a connection error.
 */
function keepPinging(driver: RedisDriver): Timer {
  let timer: Timer | undefined;
  const ping = async (): Promise<void> => {
    // Requests report an outage.
    if (driver.ready) await pingMasters(driver).catch(() => undefined);
    timer &&= schedule();
  };
  const schedule = (): Timer => systemClock.after(KEEP_ALIVE_MS, () => void ping());
  timer = schedule();
  return {
    cancel() {
      timer?.cancel();
      timer = undefined;
    },
  };
}
