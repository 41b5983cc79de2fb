import { retryStrategy } from './client-options.js';
import { listenTo, type NodeRedisClient, type NodeRedisGroup, type Subscribable } from './redis-client.js';
import type {
  ConnectionListener,
  Endpoint,
  ListeningConnection,
  Receive,
  Recovery,
  RedisDriver,
  RedisNode,
} from './redis-driver.js';

interface NodeRedisOptions {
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
export type Listening<C = NodeRedisClient> = Subscribable<C, [MessageListener]>;

const NO_MAPPING = {};

const RECOVERY: Recovery = {
  demoted: 'give the store a url instead of a client, because node-redis cannot reconnect on an error',
  silent: 'give the client pingInterval, socket.socketTimeout and socket.reconnectStrategy, or give the store a url',
};

/** Returns a view of the client that ignores the user's type mapping. */
export function withDefaultTypes<C extends NodeRedisClient | NodeRedisGroup>(client: C): C {
  return client.withTypeMapping(NO_MAPPING) as C;
}

/** Returns the client's `keyPrefix` option, which exists from node-redis 6 on. */
export function prefixOf(client: object): string | undefined {
  const { _keyPrefix } = client as { readonly _keyPrefix?: string | Buffer };
  return _keyPrefix?.toString();
}

/** Creates a client with the same address and credentials that always reconnects. */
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
      reconnectStrategy: (attempt: number) => retryStrategy(attempt + 1),
    },
  }) as NodeRedisClient;
}

export class NodeRedisDriver implements RedisDriver, RedisNode {
  readonly clustered = false;
  readonly ordered = true;
  readonly advice =
    'call `await client.connect()` first; after `close()` or a reconnectStrategy of `false` it stays closed';
  readonly recovery: Recovery | undefined;

  readonly #commands: NodeRedisClient;
  #isOpeningSocket = false;
  #isDestroyed = false;

  constructor(
    private readonly client: NodeRedisClient,
    readonly owned: boolean,
  ) {
    this.#commands = withDefaultTypes(client);
    this.recovery = owned ? undefined : RECOVERY;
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
    const { host, port, path, tls } = (this.client.options as NodeRedisOptions | undefined)?.socket ?? {};
    return path ?? `${host ?? 'localhost'}:${port ?? 6379}${tls ? ' (TLS)' : ''}`;
  }

  get endpoint(): Endpoint | undefined {
    const socket = (this.client.options as NodeRedisOptions | undefined)?.socket;
    const { host = 'localhost', port = 6379, path, tls } = socket ?? {};
    if (tls) return undefined;
    return path ? { path } : { host, port };
  }

  get warning(): string | undefined {
    const { socketTimeout, reconnectStrategy } = (this.client.options as NodeRedisOptions | undefined)?.socket ?? {};
    if (this.owned || !socketTimeout || reconnectStrategy !== undefined) return undefined;
    return (
      `the node-redis client has a socketTimeout: after ${socketTimeout} ms without traffic it closes permanently, and no lock can be ` +
      'acquired or renewed. Remove socketTimeout, or set a reconnectStrategy.'
    );
  }

  get keyPrefix(): string | undefined {
    return prefixOf(this.client);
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

  listener(receive: Receive): ListeningConnection {
    return new NodeRedisListener(duplicate(this.client) as Listening, receive);
  }

  async quit(): Promise<void> {
    // close() waits for replies without a timeout, and in version 5 the client cannot be destroyed after it.
    await this.command('PING');
    this.destroy();
  }

  destroy(): void {
    this.#isDestroyed = true;
    // node-redis cannot close a socket that is still connecting, and would go on using it. Its connect timeout bounds the wait.
    if (this.#isOpeningSocket) return;
    // Before version 6, destroy() throws if the client is already closed.
    if (this.client.isOpen) this.client.destroy();
  }
}

/** A dedicated pub/sub connection. */
class NodeRedisListener extends NodeRedisDriver implements ListeningConnection {
  // One shared function, because node-redis keeps a set of listeners per channel and would otherwise deliver
  // duplicates.
  readonly #listener: MessageListener;

  constructor(
    private readonly listening: Listening,
    receive: Receive,
  ) {
    super(listening, true);
    this.#listener = (message, channel) => receive(channel, message);
  }

  subscribe(channel: string): Promise<unknown> {
    return this.listening.subscribe(channel, this.#listener);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.listening.unsubscribe(channel);
  }
}
