/** What happens to a connection that is waited for. */
export interface ConnectionListener {
  readonly ready: () => void;
  /** It is closed, and will not come back by itself. */
  readonly ended: () => void;
  readonly failed: (error: unknown) => void;
}

/** What a client library tells of its connection, and how it is made and ended. */
export interface Connection {
  /** Whether a command would be sent now instead of being queued in the client. */
  readonly ready: boolean;
  /** Whether it is closed and will not connect by itself. */
  readonly ended: boolean;
  /** Connects a client that waits until it is used. The events say what becomes of it. */
  start(): void;
  /** Returns a function that removes the listener. */
  listen(listener: ConnectionListener): () => void;
  /** Closes at once. Called only on a client that is ours. */
  destroy(): void;
}

/** The address of a server that is reached without TLS. */
export type Endpoint = { readonly host: string; readonly port: number } | { readonly path: string };

export type Receive = (channel: string, message: string) => void;

/** A client's connection that only listens. */
export interface ListeningConnection extends Connection {
  subscribe(channel: string): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
}

/** One node, on one connection at a time: what is sent is carried out in its order. */
export interface RedisNode {
  /** @param atOnce writes it at once. Default: a driver may write what is sent in one turn together. */
  evalsha(sha: string, keys: readonly string[], args: readonly string[], atOnce?: boolean): Promise<unknown>;
  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown>;
  /** Any command that names no key. */
  command(...args: readonly string[]): Promise<unknown>;
}

/**
 * What the store needs of a client library. One implementation for each family, with nothing in it but the calls'
 * translation: bounds, errors and retries are {@link RedisConnection}'s.
 */
export interface RedisDriver extends Connection, Pick<RedisNode, 'evalsha' | 'eval'> {
  /** Whether its client is the store's own, to close with it. */
  readonly owned: boolean;
  /** Whether the keys of a script must be in one hash slot. For a plain client, this is detected at start-up. */
  clustered: boolean;
  /** Whether what is sent is carried out in its order. Libraries that follow a master from node to node send again what has failed. */
  readonly ordered: boolean;
  /** Where it connects to, for messages: never a user name or password. */
  readonly address: string;
  /** The server's socket address, if there is only one server and no TLS. */
  readonly endpoint?: Endpoint | undefined;
  /** The library's own word for the connection's state, for messages. */
  readonly status: string;
  /** What to do about `ended`, for messages. */
  readonly advice: string;

  /** What its client is set up like that locks may be lost by, and the fix. */
  readonly warning?: string | undefined;

  /** The node that has `key`, as far as is known. */
  node(key: string): Promise<RedisNode>;
  /** All nodes that have keys of their own. */
  masters(): Promise<RedisNode[]>;
  /** What the client puts before each key by itself. */
  readonly keyPrefix?: string | undefined;
  /** A node has said that it does not have the slot of a key: find out which one does. */
  relocate?(key: string): void;
  /** Reports a request that got no reply in time. */
  reportTimeout?(): void;
  /** Reports the error of a request that started at `start`, on the monotonic clock. */
  reportError?(error: unknown, start: number): void;
  /** While a new connection is being opened, resolves to whether requests have moved to it. */
  replacement?(): Promise<boolean> | undefined;
  /** Called when requests have moved to a new connection, which may lead to another server. */
  onReplaced?: (() => void) | undefined;
  /** A connection of its own, with the same credentials. */
  listener(receive: Receive): ListeningConnection;
  /** Closes once everything is answered. Called only on a client that is ours. */
  quit(): Promise<unknown>;
}
