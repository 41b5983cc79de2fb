import { once } from 'node:events';
import { connect } from 'node:net';
import { followCredentials } from './ioredis-internals.js';
import type { IoredisClient, Subscribable } from './redis-client.js';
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
import { isVague } from './redis-errors.js';

// A reachable server accepts a connection well within this time.
const PROBE_TIMEOUT_MS = 200;

const RECOVERY_ADVICE: RecoveryAdvice = {
  demoted: "give the client reconnectOnError: ({ message }) => message.includes('READONLY'), or give the store a url",
  silent: 'give the client a socketTimeout, or give the store a url',
};

/** The ioredis options for connections that the store opens itself. */
export const OWN_CONNECTION_OPTIONS = {
  // Some connections are idle for a long time, so only TCP keep-alive detects that the peer is gone.
  keepAlive: 10_000,
  // After disconnect(), a timer of ioredis keeps the process alive for this long.
  disconnectTimeout: 200,
  // By the time of a reconnect, the callers of those commands have timed out.
  autoResendUnfulfilledCommands: false,
} as const;

/** The ioredis options that a subscriber has in addition. It has no request timeouts. */
const SUBSCRIBER_OPTIONS = {
  // The automatic resubscription of ioredis causes an unhandled rejection if the connection closes in the meantime.
  autoResubscribe: false,
  // The test message proves readiness. Without permission for INFO, the check would log a warning at each reconnect.
  enableReadyCheck: false,
  enableOfflineQueue: true,
  maxRetriesPerRequest: null,
  socketTimeout: undefined,
  commandTimeout: undefined,
} as const;

export interface Address {
  readonly host?: string;
  readonly port?: number;
}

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

  get keyPrefix(): string {
    return (this.client.options as IoredisOptions).keyPrefix ?? '';
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    // Hot path: ioredis flattens nested arrays anyway, so spreading them here would be a second copy.
    return (this.client as unknown as NestedArguments).evalsha(sha, keys.length, keys, args);
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.client.eval(source, keys.length, ...keys, ...args);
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
  readonly recovery = this.owned ? undefined : RECOVERY_ADVICE;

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

  subscriber(receive: Receive): Subscriber {
    return new IoredisSubscriber(this.client, receive, reconnectDelay);
  }
}

/** A dedicated pub/sub connection. */
export class IoredisSubscriber extends IoredisConnection<Subscribable<IoredisClient>> implements Subscriber {
  constructor(node: IoredisClient, receive: Receive, retry: typeof reconnectDelay | null) {
    super(duplicate(node, { ...SUBSCRIBER_OPTIONS, retryStrategy: retry }) as Subscribable<IoredisClient>, true);
    this.client.on('message', (channel, message) => receive(String(channel), String(message)));
  }

  subscribe(channel: string): Promise<unknown> {
    return this.client.subscribe(channel);
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.client.unsubscribe(channel);
  }
}

/** Creates an unconnected client with the same address and credentials that always reconnects. */
export function duplicate(client: IoredisClient, override?: object): IoredisClient {
  const options = { ...OWN_CONNECTION_OPTIONS, lazyConnect: true, retryStrategy: reconnectDelay, ...override };
  return followCredentials(client.duplicate(options) as IoredisClient, () => client.options);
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
