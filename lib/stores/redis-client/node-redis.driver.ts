import { retryStrategy } from './client.options.js';
import { listenTo, type NodeRedisClient, type NodeRedisGroup, type Subscribable } from './redis.client.js';
import type { ConnectionListener, ListeningConnection, Receive, RedisDriver, RedisNode } from './redis.driver.js';

interface NodeRedisOptions {
  readonly socket?: {
    readonly host?: string;
    readonly port?: number;
    readonly path?: string;
    readonly tls?: unknown;
  };
}

type MessageListener = (message: string, channel: string) => void;

/** One that can be subscribed. */
export type Listening<C = NodeRedisClient> = Subscribable<C, [MessageListener]>;

const NO_MAPPING = {};

/** The same client, with replies of the library's default types. */
export function plainly<C extends NodeRedisClient | NodeRedisGroup>(client: C): C {
  return client.withTypeMapping(NO_MAPPING) as C;
}

/** What the client puts before each key by itself, from version 6 on. */
export function prefixOf(client: object): string | undefined {
  const { _keyPrefix } = client as { readonly _keyPrefix?: string | Buffer };
  return _keyPrefix?.toString();
}

export class NodeRedisDriver implements RedisDriver, RedisNode {
  readonly clustered = false;
  readonly ordered = true;
  readonly advice =
    'call `await client.connect()` first; after `close()` or a reconnectStrategy of `false` it stays closed';

  readonly #commands: NodeRedisClient;

  constructor(
    private readonly client: NodeRedisClient,
    readonly owned: boolean,
  ) {
    this.#commands = plainly(client);
    // Reported by the requests that fail: without a listener it would end the process.
    if (owned) client.on('error', () => undefined);
  }

  get address(): string {
    const { host, port, path, tls } = (this.client.options as NodeRedisOptions | undefined)?.socket ?? {};
    return path ?? `${host ?? 'localhost'}:${port ?? 6379}${tls ? ' (TLS)' : ''}`;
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
    // Connecting is the owner's: a second connect() fails, and it would be theirs.
    if (this.owned && !this.client.isOpen) this.client.connect().catch(() => undefined);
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
    const options = (this.client.options ?? {}) as NodeRedisOptions;
    const own = this.client.duplicate({
      disableOfflineQueue: false,
      commandOptions: undefined,
      clientSideCache: undefined,
      emitInvalidate: undefined,
      socket: {
        ...options.socket,
        keepAlive: true,
        keepAliveInitialDelay: 10_000,
        socketTimeout: undefined,
        reconnectStrategy: (attempt: number) => retryStrategy(attempt + 1),
      },
    });
    return new NodeRedisListener(own as Listening, receive);
  }

  quit(): Promise<unknown> {
    return this.client.close();
  }

  destroy(): void {
    // Before version 6 this throws when it is closed already.
    if (this.client.isOpen) this.client.destroy();
  }
}

/** A connection of the store's own that only listens. */
class NodeRedisListener extends NodeRedisDriver implements ListeningConnection {
  // The same one each time: the library keeps a set of them for each channel.
  readonly #listener: MessageListener;
  #isOpeningSocket = false;
  #isDestroyed = false;

  constructor(
    private readonly listening: Listening,
    receive: Receive,
  ) {
    super(listening, true);
    this.#listener = (message, channel) => receive(channel, message);
    const onSocketSettled = (): void => {
      this.#isOpeningSocket = false;
      // Not within the event, after which node-redis still uses the socket.
      if (this.#isDestroyed) queueMicrotask(() => this.destroy());
    };
    listening.on('reconnecting', () => (this.#isOpeningSocket = true));
    listening.on('connect', onSocketSettled);
    listening.on('error', onSocketSettled);
  }

  override start(): void {
    if (this.ended) this.#isOpeningSocket = true;
    super.start();
  }

  subscribe(channel: string): Promise<unknown> {
    return this.listening.subscribe(channel, this.#listener);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.listening.unsubscribe(channel);
  }

  override destroy(): void {
    this.#isDestroyed = true;
    // node-redis cannot close a socket that is still connecting, and would subscribe on it again. Its connect timeout bounds the wait.
    if (!this.#isOpeningSocket) super.destroy();
  }
}
