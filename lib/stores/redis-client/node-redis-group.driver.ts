import { EventEmitter } from 'node:events';
import { systemClock, type Timer } from '../../core/contract/index.js';
import { bounded } from '../shared/bounded.js';
import { retryStrategy } from './client.options.js';
import { NodeRedisDriver, plainly, prefixOf, type Listening } from './node-redis.driver.js';
import { isNodeRedisCluster, listenTo, type NodeRedisGroup } from './redis.client.js';
import type { ConnectionListener, ListeningConnection, Receive, RedisDriver, RedisNode } from './redis.driver.js';

// A connection that has not come about by then will not.
const PATIENCE = 10_000;

// One connection to the master: what is sent must be carried out in its order. Replicas are not used.
const SENTINEL = { masterPoolSize: 1, replicaPoolSize: 0, reserveClient: false };

/**
 * What node-redis makes for several nodes, a sentinel or a cluster: one of our own, set up like the user's. It is connected here,
 * and again when that fails, since the library gives up.
 */
export class NodeRedisGroupDriver implements RedisDriver, RedisNode {
  readonly owned = true;
  readonly clustered: boolean;
  readonly ordered = false;
  readonly advice = 'it was closed';
  readonly #events = new EventEmitter();
  #client: Listening<NodeRedisGroup>;
  #connecting = false;
  #destroyed = false;
  #pause: Timer | undefined;

  constructor(private readonly template: NodeRedisGroup) {
    this.clustered = isNodeRedisCluster(template);
    this.#events.setMaxListeners(0);
    this.#client = this.#make();
  }

  get address(): string {
    return this.clustered ? 'a cluster' : 'a sentinel';
  }

  get keyPrefix(): string | undefined {
    return prefixOf(this.template);
  }

  get status(): string {
    if (this.ready) return 'ready';
    return this.#destroyed ? 'closed' : 'connecting';
  }

  get ready(): boolean {
    return !this.#destroyed && !this.#connecting && this.#client.isOpen && this.#client.isReady;
  }

  get ended(): boolean {
    return this.#destroyed;
  }

  start(): void {
    if (!this.#connecting && !this.#destroyed && !this.#client.isOpen) void this.#connect(1);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.#events, listener);
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return plainly(this.#client).evalSha(sha, { keys: [...keys], arguments: [...args] });
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return plainly(this.#client).eval(source, { keys: [...keys], arguments: [...args] });
  }

  async node(key: string): Promise<RedisNode> {
    if (!this.#client.getNodeClientForKey) return this;
    return new NodeRedisDriver(await this.#client.getNodeClientForKey(key), false);
  }

  async masters(): Promise<RedisNode[]> {
    const { masters } = this.#client;
    if (!masters) return [this];
    const clients = await Promise.all(masters.map(async (node) => this.#client.nodeClient?.(node)));
    return clients.flatMap((client) => (client ? new NodeRedisDriver(client, false) : []));
  }

  /** The library looks for the slots when a command that it routes itself is sent on, and not otherwise. */
  relocate(key: string): void {
    if (this.clustered) this.#client.sendCommand(key, false, ['GET', key]).catch(() => undefined);
  }

  /** To the master behind a sentinel. */
  command(...args: readonly string[]): Promise<unknown> {
    return this.#client.sendCommand(false, [...args]);
  }

  // The library keeps a connection of its own for what it subscribes to, and subscribes again where that ends.
  listener(receive: Receive): ListeningConnection {
    const driver = this as RedisDriver;
    const listener = (message: string, channel: string): void => receive(channel, message);
    const channels = new Set<string>();
    let unlisten = (): void => undefined;
    return {
      get ready() {
        return driver.ready;
      },
      ended: false,
      start: () => this.start(),
      listen: (events) => (unlisten = this.listen(events)),
      subscribe: (channel) => {
        channels.add(channel);
        return this.#client.subscribe(channel, listener);
      },
      unsubscribe: (channel) => {
        channels.delete(channel);
        return this.#client.unsubscribe(channel);
      },
      // The connection is the client's, and ends with it: a later subscription asks the server again.
      destroy: () => {
        unlisten();
        for (const channel of channels) this.#client.unsubscribe(channel).catch(() => undefined);
      },
    };
  }

  quit(): Promise<unknown> {
    return this.#client.close();
  }

  destroy(): void {
    if (this.#destroyed) return;
    this.#destroyed = true;
    this.#pause?.cancel();
    this.#events.emit('end');
    end(this.#client);
  }

  #make(): Listening<NodeRedisGroup> {
    const client = this.template.duplicate(this.clustered ? {} : SENTINEL) as Listening<NodeRedisGroup>;
    client.on('ready', () => this.#emit(client, 'ready'));
    client.on('error', (error) => this.#emit(client, 'error', error));
    return client;
  }

  #emit(client: Listening<NodeRedisGroup>, event: 'ready' | 'error', error?: unknown): void {
    if (client !== this.#client) return;
    if (event === 'ready' || this.#events.listenerCount('error') > 0) this.#events.emit(event, error);
  }

  /** With a new client after each failure, one that does not settle included: what becomes of a half-made one is not known. */
  async #connect(attempt: number): Promise<void> {
    const client = this.#client;
    this.#connecting = true;
    try {
      await bounded(() => client.connect(), {
        timeout: PATIENCE,
        late: (pending) => {
          // A connection that comes too late would stay.
          pending.then(
            () => end(client),
            () => undefined,
          );
          return new Error(`it has not connected within ${PATIENCE} ms`);
        },
      });
    } catch (error) {
      this.#emit(client, 'error', error);
      end(client);
      if (this.#destroyed) return;
      this.#client = this.#make();
      this.#pause = systemClock.after(retryStrategy(attempt), () => void this.#connect(attempt + 1));
      return;
    }
    if (this.#destroyed) {
      end(client);
      return;
    }
    this.#connecting = false;
    this.#events.emit('ready');
  }
}

function end(client: Listening<NodeRedisGroup>): void {
  try {
    Promise.resolve(client.destroy()).catch(() => undefined);
  } catch {
    // It is closed already.
  }
}
