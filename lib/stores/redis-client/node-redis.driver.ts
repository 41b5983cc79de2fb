import { retryStrategy } from './client.options.js';
import { listenTo, type NodeRedisClient, type NodeRedisGroup, type Subscribable } from './redis.client.js';
import type {
  ConnectionListener,
  Endpoint,
  ListeningConnection,
  Receive,
  RedisDriver,
  RedisNode,
} from './redis.driver.js';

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

  readonly #commands: NodeRedisClient;
  #isOpeningSocket = false;
  #isDestroyed = false;

  constructor(
    private readonly client: NodeRedisClient,
    readonly owned: boolean,
  ) {
    this.#commands = plainly(client);
    if (!owned) return;
    const onSocketSettled = (): void => {
      this.#isOpeningSocket = false;
      // Not within the event, after which node-redis still uses the socket.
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
      `the client of node-redis has a socketTimeout: after ${socketTimeout} ms without traffic it closes for good, and no lock can be ` +
      'taken or renewed. Remove socketTimeout, or set a reconnectStrategy.'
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
    // Connecting is the owner's: a second connect() fails, and it would be theirs.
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
    // Not close(): it waits for replies without a bound, and version 5 cannot be destroyed after it.
    await this.command('PING');
    this.destroy();
  }

  destroy(): void {
    this.#isDestroyed = true;
    // node-redis cannot close a socket that is still connecting, and would go on using it. Its connect timeout bounds the wait.
    if (this.#isOpeningSocket) return;
    // Before version 6 this throws when it is closed already.
    if (this.client.isOpen) this.client.destroy();
  }
}

/** A connection of the store's own that only listens. */
class NodeRedisListener extends NodeRedisDriver implements ListeningConnection {
  // The same one each time: the library keeps a set of them for each channel.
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
