import type { RedisClient } from './redis-client.js';

export interface ConnectionListener {
  readonly ready: () => void;
  /** Called when the connection has closed and will not reconnect by itself. */
  readonly ended: () => void;
  readonly failed: (error: unknown) => void;
}

interface Connection {
  /** Whether a command would be sent now instead of being queued in the client. */
  readonly ready: boolean;
  /** Connects, unless it is connected or connecting. */
  start(): void;
  /** Returns a function that removes the listener. */
  listen(listener: ConnectionListener): () => void;
  destroy(): void;
}

export type Receive = (channel: string, message: string) => void;

/** A dedicated pub/sub connection. */
export interface Subscriber extends Connection {
  subscribe(channel: string): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
}

/** A connection to one node, on which commands run in order. */
export interface RedisNode {
  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown>;
  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown>;
  /** Sends a command that has no key. */
  command(...args: readonly string[]): Promise<unknown>;
}

/** Adapts a client library. Timeouts, errors and retries belong to `RedisConnection`. */
export interface RedisDriver extends Connection, Pick<RedisNode, 'evalsha' | 'eval'> {
  /** Whether it is closed and will not connect by itself. */
  readonly ended: boolean;
  /** Whether a script's keys must be in one hash slot. For a plain client, the start-up detects it. */
  clustered: boolean;
  /** Whether commands run in order. False for clients that resend them to another node. */
  readonly ordered: boolean;
  /** For messages. It never contains credentials. */
  readonly address: string;
  /** Absent in a cluster, and if the client does not expose it. */
  readonly database?: number | undefined;
  readonly status: string;
  /** A likely cause of a connection attempt that gets no reply. */
  readonly silenceHint?: string | undefined;

  /** Returns the node that serves `key`. `prefix` replaces the client's `keyPrefix`. */
  node(key: string, prefix?: string): Promise<RedisNode>;
  /** Absent if there is only one node. */
  nodeAddress?(key: string): string | undefined;
  masters(): Promise<RedisNode[]>;
  /** `undefined` if it cannot be read. */
  readonly keyPrefix?: string | undefined;
  /** Refreshes the slot map after a node has redirected a request for `key`. */
  relocate?(key: string): void;
  reportTimeout?(): void;
  /** `start` is the time of the request, on the monotonic clock. */
  reportError?(error: unknown, start: number): void;
  /** While a new connection is being opened, resolves to whether requests have moved to it. */
  replacement?(): Promise<boolean> | undefined;
  /** Called when requests have moved to a new connection, which may lead to another server. */
  onReplaced?: (() => void) | undefined;
  subscriber(receive: Receive): Subscriber;
  /** Closes the connection after all pending replies. */
  quit(): Promise<unknown>;
}

/** Grows linearly, so that a server that is back after a few seconds is found before the leases expire. */
export function reconnectDelay(attempt: number): number {
  return Math.min(attempt * 100, 2_000);
}

export function describeClient({ address, database, keyPrefix }: RedisDriver): string {
  const parts = [address];
  if (database !== undefined) parts.push(`database ${database}`);
  if (keyPrefix) parts.push(`keyPrefix "${keyPrefix}"`);
  return parts.join(', ');
}

export async function pingMasters(driver: RedisDriver): Promise<void> {
  await Promise.all((await driver.masters()).map((node) => node.command('PING')));
}

export function listenTo(
  client: Pick<RedisClient, 'on' | 'off'>,
  { ready, ended, failed }: ConnectionListener,
): () => void {
  const listeners = Object.entries({ ready, end: ended, error: failed });
  for (const [event, listener] of listeners) client.on(event, listener);
  return () => {
    for (const [event, listener] of listeners) client.off(event, listener);
  };
}
