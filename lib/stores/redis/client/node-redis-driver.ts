import { appliedKeyPrefix } from './node-redis-internals.js';
import type { NodeRedisClient, NodeRedisGroup, Subscribable } from './redis-client.js';
import {
  listenTo,
  reconnectDelay,
  type ConnectionListener,
  type Receive,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';

const NO_MAPPING = {};

/** Well below the few minutes after which a NAT gateway forgets a silent connection. */
export const KEEP_ALIVE_MS = 10_000;

interface NodeRedisOptions {
  /** Since node-redis 6.1. */
  readonly keyPrefix?: string | Buffer;
  readonly database?: number;
  readonly socket?: {
    readonly host?: string;
    readonly port?: number;
    readonly path?: string;
    readonly tls?: unknown;
  };
}

type MessageListener = (message: string, channel: string) => void;

export type NodeRedisSubscribable<C = NodeRedisClient> = Subscribable<C, [MessageListener]>;

export class NodeRedisCommands implements RedisNode {
  readonly #commands: NodeRedisClient;

  constructor(protected readonly client: NodeRedisClient) {
    this.#commands = withDefaultTypes(client);
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#commands.evalSha(sha, { keys: [...keys], arguments: [...args] });
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#commands.eval(source, { keys: [...keys], arguments: [...args] });
  }

  command(...args: readonly string[]): Promise<unknown> {
    return this.client.sendCommand([...args], { typeMapping: NO_MAPPING });
  }
}

/** Drives a duplicate of a node-redis client for a single server. */
export class NodeRedisDriver extends NodeRedisCommands implements RedisDriver {
  readonly clustered = false;
  readonly ordered = true;

  #isOpeningSocket = false;
  #isDestroyed = false;

  constructor(template: NodeRedisClient) {
    super(duplicate(template));
    const { client } = this;
    const onSocketSettled = (): void => {
      this.#isOpeningSocket = false;
      // Deferred, because node-redis still uses the socket after it has emitted the event.
      if (this.#isDestroyed) queueMicrotask(() => this.destroy());
    };
    client.on('reconnecting', () => (this.#isOpeningSocket = true));
    client.on('connect', onSocketSettled);
    // Requests report the error. Without a listener, it would end the process.
    client.on('error', onSocketSettled);
  }

  get address(): string {
    const { host, port, path, tls } = this.#options.socket ?? {};
    return path ?? `${host ?? 'localhost'}:${port ?? 6379}${tls ? ' (TLS)' : ''}`;
  }

  get database(): number {
    return this.#options.database ?? 0;
  }

  get keyPrefix(): string | undefined {
    return this.#options.keyPrefix === undefined ? '' : appliedKeyPrefix(this.client);
  }

  get status(): string {
    if (this.client.isReady) return 'ready';
    return this.client.isOpen ? 'connecting' : 'closed';
  }

  get ready(): boolean {
    return this.client.isReady;
  }

  get ended(): boolean {
    return !this.client.isOpen;
  }

  start(): void {
    if (this.client.isOpen) return;
    this.#isOpeningSocket = true;
    this.client.connect().catch(() => undefined);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.client, listener);
  }

  node(): Promise<RedisNode> {
    return Promise.resolve(this);
  }

  masters(): Promise<RedisNode[]> {
    return Promise.resolve([this]);
  }

  subscriber(receive: Receive): Subscriber {
    return new NodeRedisSubscriber(this.client, receive);
  }

  async quit(): Promise<void> {
    // close() has no timeout, and in version 5 prevents a later destroy().
    await this.command('PING');
    this.destroy();
  }

  destroy(): void {
    this.#isDestroyed = true;
    // node-redis cannot close a socket that is still connecting, and would go on using it. Its connect timeout limits
    // the wait.
    if (this.#isOpeningSocket) return;
    // Before version 6, destroy() throws if the client is already closed.
    if (this.client.isOpen) this.client.destroy();
  }

  get #options(): NodeRedisOptions {
    return this.client.options ?? {};
  }
}

class NodeRedisSubscriber extends NodeRedisDriver implements Subscriber {
  // One function for all calls, because node-redis would deliver a message to each distinct listener.
  readonly #onMessage: MessageListener;

  constructor(template: NodeRedisClient, receive: Receive) {
    super(template);
    this.#onMessage = (message, channel) => receive(channel, message);
  }

  subscribe(channel: string): Promise<unknown> {
    return (this.client as NodeRedisSubscribable).subscribe(channel, this.#onMessage);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return (this.client as NodeRedisSubscribable).unsubscribe(channel);
  }
}

/** Returns a view of the client that ignores the user's type mapping. */
export function withDefaultTypes<C extends NodeRedisClient | NodeRedisGroup>(client: C): C {
  return client.withTypeMapping(NO_MAPPING) as C;
}

function duplicate(client: NodeRedisClient): NodeRedisClient {
  return client.duplicate({
    disableOfflineQueue: false,
    // The store has its own timeouts. Version 6 has a default, unless the property is present.
    commandOptions: { timeout: undefined },
    clientSideCache: undefined,
    emitInvalidate: undefined,
    socket: {
      ...(client.options as NodeRedisOptions | undefined)?.socket,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE_MS,
      socketTimeout: undefined,
      reconnectStrategy: (attempt: number) => reconnectDelay(attempt + 1),
    },
  }) as NodeRedisClient;
}
