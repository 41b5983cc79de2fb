import { once } from 'node:events';
import { connect } from 'node:net';
import { SUBSCRIBER_OPTIONS, retryStrategy } from './client.options.js';
import { listenTo, type Corkable, type IoredisClient, type Subscribable } from './redis.client.js';
import type {
  ConnectionListener,
  Endpoint,
  ListeningConnection,
  Receive,
  RedisDriver,
  RedisNode,
} from './redis.driver.js';
import { isVague } from './redis.errors.js';

export interface Address {
  readonly host?: string;
  readonly port?: number;
}

// A reachable server accepts a connection well within this time.
const PROBE_TIMEOUT_MS = 200;
/**
 * Larger writes would leave the server idle while this process builds requests, and the process idle while the server
 * runs them.
 */
const MAX_REQUESTS_PER_WRITE = 32;

const NONE: readonly Corkable[] = [];

interface IoredisOptions {
  readonly host?: string;
  readonly port?: number;
  readonly path?: string;
  readonly tls?: unknown;
  readonly name?: string;
  readonly sentinels?: readonly Address[];
  readonly failoverDetector?: boolean;
  readonly keyPrefix?: string;
}

interface NestedArguments {
  evalsha(sha: string, numberOfKeys: number, keys: readonly string[], args: readonly string[]): Promise<unknown>;
}

/** The common part of the drivers for an ioredis `Redis` and `Cluster`. */
export class IoredisConnection<C extends Omit<IoredisClient, 'duplicate'>> {
  /** Whether a request has been sent in the current tick. */
  #hasSent = false;
  /** The number of requests that have been corked in the current tick. */
  #collected = 0;
  #corked = NONE;
  readonly #endTick = (): void => {
    this.#hasSent = false;
    this.#collected = 0;
    this.#uncork();
  };

  constructor(
    protected readonly client: C,
    readonly owned: boolean,
  ) {
    // Requests report the error. Without a listener, it would be printed or end the process.
    if (owned) client.on('error', () => undefined);
  }

  get status(): string {
    return this.client.status;
  }

  get ready(): boolean {
    return this.client.status === 'ready';
  }

  get ended(): boolean {
    return this.client.status === 'end';
  }

  start(): void {
    // The `error` event reports a failure.
    if (this.client.status === 'wait') this.client.connect().catch(() => undefined);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.client, listener);
  }

  get keyPrefix(): string | undefined {
    return (this.client.options as IoredisOptions).keyPrefix;
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[], atOnce = false): Promise<unknown> {
    if (!atOnce) this.#cork();
    // Hot path: ioredis flattens nested arrays anyway, so spreading them here would be a second copy.
    return (this.client as unknown as NestedArguments).evalsha(sha, keys.length, keys, args);
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.client.eval(source, keys.length, ...keys, ...args);
  }

  /**
   * Writes the first request of a tick immediately, and batches the rest. The socket write is the most expensive part
   * of a request.
   */
  #cork(): void {
    if (!this.#hasSent) {
      this.#hasSent = true;
      process.nextTick(this.#endTick);
      return;
    }
    if (this.#collected % MAX_REQUESTS_PER_WRITE === 0) {
      this.#uncork();
      this.#corked = this.streams();
      for (const stream of this.#corked) stream.cork?.();
    }
    this.#collected += 1;
  }

  #uncork(): void {
    for (const stream of this.#corked) stream.uncork?.();
    this.#corked = NONE;
  }

  /** Returns the sockets that requests may be written to. */
  protected streams(): Corkable[] {
    const { stream } = this.client;
    return stream ? [stream] : [];
  }

  quit(): Promise<unknown> {
    return this.client.quit();
  }

  destroy(): void {
    this.client.disconnect();
  }
}

export class IoredisDriver extends IoredisConnection<IoredisClient> implements RedisDriver, RedisNode {
  readonly clustered = false;
  readonly ordered = true;
  readonly advice = 'its client was closed, or its retryStrategy gave up';

  get address(): string {
    const { host, port, path, name, sentinels, tls } = this.client.options as IoredisOptions;
    if (sentinels) return `sentinel ${name ?? ''}`;
    return path ?? `${host ?? 'localhost'}:${port ?? 6379}${tls ? ' (TLS)' : ''}`;
  }

  get endpoint(): Endpoint | undefined {
    const { host = 'localhost', port = 6379, path, sentinels, tls } = this.client.options as IoredisOptions;
    if (sentinels || tls) return undefined;
    return path ? { path } : { host, port };
  }

  get warning(): string | undefined {
    const { sentinels, failoverDetector } = this.client.options as IoredisOptions;
    if (!sentinels || failoverDetector) return undefined;
    return (
      'the ioredis client has no failoverDetector: after Sentinel replaces a running master, the client keeps acquiring locks on the ' +
      'old master for several seconds. Set failoverDetector: true in the client options.'
    );
  }

  override listen(listener: ConnectionListener): () => void {
    const { sentinels } = this.client.options as IoredisOptions;
    return super.listen(sentinels ? withFailureReason(listener, () => sentinels[0]) : listener);
  }

  node(): Promise<RedisNode> {
    return Promise.resolve(this);
  }

  masters(): Promise<RedisNode[]> {
    return Promise.resolve([this]);
  }

  command(name: string, ...args: readonly string[]): Promise<unknown> {
    return this.client.call(name, ...args);
  }

  listener(receive: Receive): ListeningConnection {
    return new IoredisListener(this.client, receive, retryStrategy);
  }
}

/** A dedicated pub/sub connection. */
export class IoredisListener extends IoredisConnection<Subscribable<IoredisClient>> implements ListeningConnection {
  constructor(node: IoredisClient, receive: Receive, retry: typeof retryStrategy | null) {
    super(node.duplicate({ ...SUBSCRIBER_OPTIONS, retryStrategy: retry }) as Subscribable<IoredisClient>, true);
    this.client.on('message', (channel, message) => receive(String(channel), String(message)));
  }

  subscribe(channel: string): Promise<unknown> {
    return this.client.subscribe(channel);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.client.unsubscribe(channel);
  }
}

/**
 * Adds the reason to connection errors. With several nodes, ioredis does not say why none was reachable, so this probes
 * `address` to find out.
 */
export function withFailureReason(
  listener: ConnectionListener,
  address: () => Address | undefined,
): ConnectionListener {
  const failed = (error: unknown): void => void diagnoseFailure(error, address()).then(listener.failed);
  return { ...listener, failed };
}

async function diagnoseFailure(error: unknown, address: Address | undefined): Promise<unknown> {
  if (!isVague(error) || address?.port === undefined) return error;
  const socket = connect({ host: address.host ?? '127.0.0.1', port: address.port });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    return error;
  } catch (reason) {
    const { code, message } = reason as NodeJS.ErrnoException;
    if (code === undefined || code === 'ABORT_ERR') return error;
    return Object.assign(new Error(`no node can be reached: ${message}`), { code });
  } finally {
    socket.destroy();
  }
}
