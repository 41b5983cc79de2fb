import type { RedisClient } from './redis-client.js';

/** Receives the state changes of a connection. */
export interface ConnectionListener {
  readonly ready: () => void;
  /** Called when the connection has closed and will not reconnect by itself. */
  readonly ended: () => void;
  readonly failed: (error: unknown) => void;
}

/** The state and lifecycle of a client's connection. */
interface Connection {
  /** Whether a command would be sent now instead of being queued in the client. */
  readonly ready: boolean;
  /** Connects, unless the client is connected or connecting. The listeners receive the outcome. */
  start(): void;
  /** Returns a function that removes the listener. */
  listen(listener: ConnectionListener): () => void;
  /** Closes the connection immediately. */
  destroy(): void;
}

export type Receive = (channel: string, message: string) => void;

/** A dedicated pub/sub connection. */
export interface Subscriber extends Connection {
  subscribe(channel: string): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
}

/** A single connection to one node. Commands run in the order in which they are sent. */
export interface RedisNode {
  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown>;
  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown>;
  /** Sends a command that has no key. */
  command(...args: readonly string[]): Promise<unknown>;
}

/**
 * Adapts a client library to the store. A driver only translates calls; timeouts, errors and retries belong to {@link
 * RedisConnection}.
 */
export interface RedisDriver extends Connection, Pick<RedisNode, 'evalsha' | 'eval'> {
  /** Whether it is closed and will not connect by itself. */
  readonly ended: boolean;
  /** Whether the keys of a script must be in one hash slot. For a plain client, this is detected at start-up. */
  clustered: boolean;
  /**
   * Whether commands run in the order in which they are sent. Not so with clients that resend failed commands to
   * another node.
   */
  readonly ordered: boolean;
  /** The server's address, for messages. It never contains credentials. */
  readonly address: string;
  /** The number of the selected database. Absent in a cluster, and if the client does not expose it. */
  readonly database?: number | undefined;
  /** The library's name for the connection state, for messages. */
  readonly status: string;
  /** Advice for a connection attempt that gets no reply, if the client has a likely cause of its own. */
  readonly silenceHint?: string | undefined;

  /** Returns the node that serves `key` according to the client's slot map. `prefix` replaces its `keyPrefix`. */
  node(key: string, prefix?: string): Promise<RedisNode>;
  /** Returns the address of that node. Absent if there is only one. */
  nodeAddress?(key: string): string | undefined;
  /** Returns all master nodes. */
  masters(): Promise<RedisNode[]>;
  /** The prefix that the client adds to every key, or `undefined` if it cannot be read. */
  readonly keyPrefix?: string | undefined;
  /** Refreshes the slot map after a node has redirected a request for `key`. */
  relocate?(key: string): void;
  /** Reports a request that got no reply in time. */
  reportTimeout?(): void;
  /** Reports the error of a request that started at `start`, on the monotonic clock. */
  reportError?(error: unknown, start: number): void;
  /** While a new connection is being opened, resolves to whether requests have moved to it. */
  replacement?(): Promise<boolean> | undefined;
  /** Called when requests have moved to a new connection, which may lead to another server. */
  onReplaced?: (() => void) | undefined;
  /** Creates a dedicated pub/sub connection with the same credentials. */
  subscriber(receive: Receive): Subscriber;
  /** Closes the connection after all pending replies. */
  quit(): Promise<unknown>;
}

/**
 * Returns the delay in ms before a reconnection attempt, counted from 1. The store's clients never stop
 * reconnecting. The delay grows linearly, so that a server that is back after a few seconds is found before the leases
 * expire.
 */
export function reconnectDelay(attempt: number): number {
  return Math.min(attempt * 100, 2_000);
}

/** Describes where a client's keys are: its server, and the settings that separate them from other keys there. */
export function describeClient({ address, database, keyPrefix }: RedisDriver): string {
  const parts = [address];
  if (database !== undefined) parts.push(`database ${database}`);
  if (keyPrefix) parts.push(`keyPrefix "${keyPrefix}"`);
  return parts.join(', ');
}

/** Resolves when every master has replied to a PING. */
export async function pingMasters(driver: RedisDriver): Promise<void> {
  await Promise.all((await driver.masters()).map((node) => node.command('PING')));
}

/** Adds a connection listener to a client of either library. Returns a function that removes it. */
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
