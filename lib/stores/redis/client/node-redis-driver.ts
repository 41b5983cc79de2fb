import { appliedKeyPrefix } from './node-redis-internals.js';
import type { NodeRedisClient, NodeRedisGroup, Subscribable } from './redis-client.js';
import {
  listenTo,
  reconnectDelay,
  type ConnectionListener,
  type Endpoint,
  type Receive,
  type RecoveryAdvice,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';

const NO_MAPPING = {};

const RECOVERY_ADVICE: RecoveryAdvice = {
  demoted: 'give the store a url instead of a client, because node-redis cannot reconnect on an error',
  silent: 'give the client pingInterval, socket.socketTimeout and socket.reconnectStrategy, or give the store a url',
};

interface NodeRedisOptions {
  /** It exists from node-redis 6.1 on. */
  readonly keyPrefix?: string | Buffer;
  readonly socket?: {
    readonly host?: string;
    readonly port?: number;
    readonly path?: string;
    readonly tls?: unknown;
    readonly socketTimeout?: number;
    readonly reconnectStrategy?: unknown;
  };
}

type MessageListener = (message: string, channel: string) => void;

/** A node-redis client with its pub/sub methods. */
export type NodeRedisSubscribable<C = NodeRedisClient> = Subscribable<C, [MessageListener]>;

export class NodeRedisDriver implements RedisDriver, RedisNode {
  readonly clustered = false;
  readonly ordered = true;
  readonly advice =
    'call `await client.connect()` first; after `close()` or a reconnectStrategy of `false` it stays closed';
  readonly recovery: RecoveryAdvice | undefined;

  readonly #commands: NodeRedisClient;
  #isOpeningSocket = false;
  #isDestroyed = false;

  constructor(
    private readonly client: NodeRedisClient,
    readonly owned: boolean,
  ) {
    this.#commands = withDefaultTypes(client);
    this.recovery = owned ? undefined : RECOVERY_ADVICE;
    if (!owned) return;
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

  get endpoint(): Endpoint | undefined {
    const { host = 'localhost', port = 6379, path, tls } = this.#options.socket ?? {};
    if (tls) return undefined;
    return path ? { path } : { host, port };
  }

  get warning(): string | undefined {
    const { socketTimeout, reconnectStrategy } = this.#options.socket ?? {};
    if (this.owned || !socketTimeout || reconnectStrategy !== undefined) return undefined;
    return (
      `the node-redis client has a socketTimeout: after ${socketTimeout} ms without traffic it closes permanently, and no lock can be ` +
      'acquired or renewed. Remove socketTimeout, or set a reconnectStrategy.'
    );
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
    // The user connects their own client. If the store did, the user's connect() would fail.
    if (!this.owned || this.client.isOpen) return;
    this.#isOpeningSocket = true;
    this.client.connect().catch(() => undefined);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.client, listener);
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#commands.evalSha(sha, { keys: [...keys], arguments: [...args] });
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#commands.eval(source, { keys: [...keys], arguments: [...args] });
  }

  node(): Promise<RedisNode> {
    return Promise.resolve(this);
  }

  masters(): Promise<RedisNode[]> {
    return Promise.resolve([this]);
  }

  command(...args: readonly string[]): Promise<unknown> {
    return this.client.sendCommand([...args], { typeMapping: NO_MAPPING });
  }

  subscriber(receive: Receive): Subscriber {
    return new NodeRedisSubscriber(duplicate(this.client) as NodeRedisSubscribable, receive);
  }

  async quit(): Promise<void> {
    // close() waits for replies without a timeout, and in version 5 the client cannot be destroyed after it.
    await this.command('PING');
    this.destroy();
  }

  destroy(): void {
    this.#isDestroyed = true;
    // node-redis cannot close a socket that is still connecting, and would go on using it. Its connect timeout bounds
    // the wait.
    if (this.#isOpeningSocket) return;
    // Before version 6, destroy() throws if the client is already closed.
    if (this.client.isOpen) this.client.destroy();
  }

  get #options(): NodeRedisOptions {
    return this.client.options ?? {};
  }
}

/** A dedicated pub/sub connection. */
class NodeRedisSubscriber extends NodeRedisDriver implements Subscriber {
  // One shared function, because node-redis keeps a set of listeners per channel and would otherwise deliver
  // duplicates.
  readonly #onMessage: MessageListener;

  constructor(
    private readonly subscribable: NodeRedisSubscribable,
    receive: Receive,
  ) {
    super(subscribable, true);
    this.#onMessage = (message, channel) => receive(channel, message);
  }

  subscribe(channel: string): Promise<unknown> {
    return this.subscribable.subscribe(channel, this.#onMessage);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.subscribable.unsubscribe(channel);
  }
}

/** Returns a view of the client that ignores the user's type mapping. */
export function withDefaultTypes<C extends NodeRedisClient | NodeRedisGroup>(client: C): C {
  return client.withTypeMapping(NO_MAPPING) as C;
}

/** Creates an unconnected client with the same address and credentials that always reconnects. */
export function duplicate(client: NodeRedisClient): NodeRedisClient {
  return client.duplicate({
    disableOfflineQueue: false,
    commandOptions: undefined,
    clientSideCache: undefined,
    emitInvalidate: undefined,
    socket: {
      ...(client.options as NodeRedisOptions | undefined)?.socket,
      keepAlive: true,
      keepAliveInitialDelay: 10_000,
      socketTimeout: undefined,
      reconnectStrategy: (attempt: number) => reconnectDelay(attempt + 1),
    },
  }) as NodeRedisClient;
}
