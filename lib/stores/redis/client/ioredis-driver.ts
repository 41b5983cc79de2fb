import { once } from 'node:events';
import { connect } from 'node:net';
import { followCredentials, guardTlsSockets } from './ioredis-internals.js';
import type { IoredisClient, Subscribable } from './redis-client.js';
import {
  listenTo,
  reconnectDelay,
  type ConnectionListener,
  type Receive,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';
import { isVague } from './redis-errors.js';

const PROBE_TIMEOUT_MS = 200;
// By default, a client waits without limit for a silent sentinel before it asks the next.
const SENTINEL_TIMEOUT_MS = 1_500;

export const OWN_CONNECTION_OPTIONS = {
  // On an idle connection, only TCP keep-alive detects that the peer is gone.
  keepAlive: 10_000,
  // After disconnect(), a timer of ioredis keeps the process alive for this long.
  disconnectTimeout: 200,
  // By the time of a reconnect, the callers of those commands have timed out.
  autoResendUnfulfilledCommands: false,
  // A pipeline that is dropped at a reconnect would hold back all later ones.
  enableAutoPipelining: false,
  // The store has its own timeouts, and replaces an unusable connection itself.
  commandTimeout: undefined,
  socketTimeout: undefined,
  reconnectOnError: null,
  // After Sentinel has replaced a running master, locks would otherwise be acquired there for several more seconds.
  failoverDetector: true,
} as const;

const SUBSCRIBER_OPTIONS = {
  // ioredis's own resubscription causes an unhandled rejection if the connection closes in the meantime.
  autoResubscribe: false,
  // The test message proves readiness. Without permission for INFO, the check would warn at each reconnect.
  enableReadyCheck: false,
  enableOfflineQueue: true,
  maxRetriesPerRequest: null,
} as const;

export interface Address {
  readonly host?: string;
  readonly port?: number;
}

interface IoredisOptions extends Address {
  readonly path?: string;
  readonly tls?: unknown;
  readonly name?: string;
  readonly sentinels?: readonly Address[];
  readonly sentinelCommandTimeout?: number;
  readonly keyPrefix?: string;
  readonly db?: number;
}

interface NestedArguments {
  evalsha(sha: string, numberOfKeys: number, keys: readonly string[], args: readonly string[]): Promise<unknown>;
}

type AnyClient = Omit<IoredisClient, 'duplicate'>;

export class IoredisCommands<C extends AnyClient> implements RedisNode {
  constructor(protected readonly client: C) {}

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    // Hot path: ioredis flattens nested arrays, so spreading would copy them twice.
    return (this.client as unknown as NestedArguments).evalsha(sha, keys.length, keys, args);
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.client.eval(source, keys.length, ...keys, ...args);
  }

  command(name: string, ...args: readonly string[]): Promise<unknown> {
    return this.client.call(name, ...args);
  }
}

export class IoredisConnection<C extends AnyClient> extends IoredisCommands<C> {
  constructor(client: C) {
    super(client);
    // Requests report the error. Without a listener, it would be printed or end the process.
    client.on('error', () => undefined);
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
    // Despite its retryStrategy, a Sentinel client ends if a failover is announced while it looks up the master.
    if (this.client.status !== 'wait' && !this.ended) return;
    this.client.connect().catch(() => undefined);
  }

  listen(listener: ConnectionListener): () => void {
    return listenTo(this.client, listener);
  }

  get keyPrefix(): string {
    return (this.client.options as IoredisOptions).keyPrefix ?? '';
  }

  quit(): Promise<unknown> {
    return this.client.quit();
  }

  destroy(): void {
    this.client.disconnect();
  }
}

/** Drives a duplicate of an ioredis `Redis`. */
export class IoredisDriver extends IoredisConnection<IoredisClient> implements RedisDriver {
  readonly clustered = false;
  readonly ordered = true;

  constructor(template: IoredisClient) {
    super(duplicate(template));
  }

  get address(): string {
    const { host, port, path, name, sentinels, tls } = this.client.options as IoredisOptions;
    if (sentinels) return `sentinel ${name ?? ''}`;
    return path ?? `${host ?? 'localhost'}:${port ?? 6379}${tls ? ' (TLS)' : ''}`;
  }

  get database(): number {
    return (this.client.options as IoredisOptions).db ?? 0;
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

  subscriber(receive: Receive): Subscriber {
    return new IoredisSubscriber(this.client, receive, reconnectDelay);
  }
}

export class IoredisSubscriber extends IoredisConnection<Subscribable<IoredisClient>> implements Subscriber {
  constructor(node: IoredisClient, receive: Receive, retry: typeof reconnectDelay | null) {
    super(duplicate(node, { ...SUBSCRIBER_OPTIONS, retryStrategy: retry }) as Subscribable<IoredisClient>);
    this.client.on('message', (channel, message) => receive(String(channel), String(message)));
  }

  subscribe(channel: string): Promise<unknown> {
    return this.client.subscribe(channel);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.client.unsubscribe(channel);
  }
}

function duplicate(client: IoredisClient, override?: object): IoredisClient {
  const { sentinelCommandTimeout = SENTINEL_TIMEOUT_MS } = client.options as IoredisOptions;
  const options = {
    ...OWN_CONNECTION_OPTIONS,
    sentinelCommandTimeout,
    lazyConnect: true,
    retryStrategy: reconnectDelay,
    ...override,
  };
  const own = client.duplicate(options) as IoredisClient;
  guardTlsSockets(own, client.options);
  return followCredentials(own, () => client.options);
}

/** With several nodes, ioredis does not say why none was reachable, so this probes `address` to find out. */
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
