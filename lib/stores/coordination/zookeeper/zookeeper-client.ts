import { EventEmitter, once } from 'node:events';
import { systemClock } from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { hasMethod, show } from '../../../core/options/index.js';
import { within } from '../../common/deadline.js';
import { codeOf, ZK } from './zookeeper-errors.js';
import type { ZookeeperSettings } from './zookeeper-options.js';
import { Calls, type NodeData } from './zookeeper-requests.js';

/** The members of a node-zookeeper-client `createClient()` client that the store uses. */
export interface ZookeeperClient {
  getState(): object;
  getSessionId(): Buffer;
  getSessionTimeout(): number;
  create(...args: never[]): void;
  remove(...args: never[]): void;
  getData(...args: never[]): void;
  getChildren(...args: never[]): void;
  transaction(): object;
  on(event: string, listener: (...args: never[]) => void): unknown;
  removeListener(event: string, listener: (...args: never[]) => void): unknown;
}

/** An `ACL` of node-zookeeper-client. */
export interface ZookeeperAcl {
  toRecord(): object;
}

/** The codes of the library's `State`. */
export const CLIENT_STATE = { connected: 3, authFailed: 4, expired: -122 } as const;

/** The codes of the library's connection manager. */
export const MANAGER_STATE = { connecting: 1, closing: -1, closed: -2 } as const;

/** The metadata of a node. The library predates BigInt, and represents 64-bit integers as buffers. */
export interface Stat {
  readonly czxid: Buffer;
  readonly ephemeralOwner: Buffer;
}

type Acls = readonly ZookeeperAcl[] | undefined;
export type Done<T extends unknown[]> = (error: Error | null | undefined, ...values: T) => void;

/** The client's methods, with the signatures that the store calls. */
export interface ClientCalls extends ZookeeperClient {
  readonly options?: object;
  readonly connectionManager?: ConnectionManager;
  getState(): { readonly code: number };
  connect(): void;
  close(): void;
  create(path: string, data: Buffer | undefined, acl: Acls, mode: number | undefined, done: Done<[path: string]>): void;
  remove(path: string, version: number, done: Done<[]>): void;
  getData(path: string, watcher: (() => void) | undefined, done: Done<[data: Buffer | undefined, stat: Stat]>): void;
  getChildren(path: string, watcher: (() => void) | undefined, done: Done<[children: string[]]>): void;
  transaction(): { check(path: string, version: number): { commit(done: Done<[unknown]>): void } };
}

/** The library internals that the store uses. Each may be missing in another version, and is then skipped. */
export interface ConnectionManager {
  readonly state?: number;
  readonly socket?: { destroy(error?: Error): unknown };
  readonly chrootPath?: string;
  queue?(request: ClientRequest, done?: (error: unknown, response: unknown) => void): void;
  /** Only the store's own, patched clients emit `failure`. */
  on?(event: 'state' | 'failure', listener: (value: never) => void): unknown;
  removeListener?(event: 'state' | 'failure', listener: (value: never) => void): unknown;
}

export interface ClientRequest {
  readonly header: { type: number };
  toBuffer(): Buffer;
}

/** Whether requests can be sent. A closing client still reports the connected state. */
export function isConnected(client: ClientCalls): boolean {
  return client.getState().code === CLIENT_STATE.connected && client.connectionManager?.state !== MANAGER_STATE.closing;
}

// No other library's client has all of these.
const METHODS = ['create', 'getData', 'getChildren', 'getSessionId', 'getSessionTimeout', 'transaction'];

/** Describes a value that is not a supported client, for an error message. Returns `undefined` if it is supported. */
export function clientProblem(client: unknown): string | undefined {
  if (typeof client !== 'object' || client === null) return show(client);
  if (METHODS.every((method) => hasMethod(client, method))) return undefined;
  return hasMethod(client, 'aw_create') ? 'a client of the package zookeeper' : show(client);
}

export interface ConnectionListener {
  /** @param since the start of the successful connection attempt, on the monotonic clock; `-Infinity` if unknown */
  connected(since: number): void;
  disconnected(): void;
  ended(cause: LockError): void;
}

export class Changes extends EventEmitter {
  /** Resolves at the next change, and after `timeout` ms at the latest. */
  async next(timeout: number): Promise<void> {
    const end = new AbortController();
    const timer = systemClock.after(timeout, () => end.abort());
    await once(this, 'change', { signal: end.signal }).catch(() => undefined);
    timer.cancel();
  }
}

export type Using<T> = (connection: ZookeeperConnection) => Promise<T>;

/** A client and its single session, which lasts across reconnects to different servers. */
export class ZookeeperConnection {
  readonly calls: Calls;
  readonly watches: Watches;
  /** Whether the store created the client and must close it. */
  readonly owned: boolean;
  readonly chroot: string;
  listener: ConnectionListener | undefined;
  connected = false;
  /** The reason why the connection has ended permanently. */
  ended: LockError | undefined;
  /** Called for each failed connection attempt. */
  onRetry: ((cause: unknown) => void) | undefined;

  /** The start of the latest connection attempt. */
  #since = -Infinity;
  readonly #changes = new Changes().setMaxListeners(0);
  /** The error of the last failed connection attempt. Only the store's own clients report it. */
  #failure: Error | undefined;
  readonly #onState = ({ code }: { readonly code: number }): void => this.#changed(code);
  readonly #onManagerState = (state: number): void => {
    if (state === MANAGER_STATE.connecting) this.#since = performance.now();
    // The user is closing the client. Notify the holders now, before the server ends the session.
    else if (state === MANAGER_STATE.closing) this.fail(`: the client was closed${this.#advice()}`);
  };

  constructor(
    private readonly client: ClientCalls,
    readonly address: string,
    private readonly settings: ZookeeperSettings,
  ) {
    this.owned = settings.client === undefined;
    this.chroot = client.connectionManager?.chrootPath ?? '';
    this.calls = new Calls(client, address, settings);
    this.watches = new Watches(this.calls);
    client.on('state', this.#onState);
    client.connectionManager?.on?.('state', this.#onManagerState);
    if (this.owned) {
      client.connectionManager?.on?.('failure', (failure: Error) => {
        this.#failure = failure;
        this.onRetry?.(this.unreachable());
      });
      client.connect();
    } else if (isConnected(client)) this.#changed(CLIENT_STATE.connected);
  }

  /** The session ID in hexadecimal, for comparison with a node's `ephemeralOwner`. */
  get sessionId(): string {
    return this.client.getSessionId().toString('hex');
  }

  /** The session timeout negotiated with the server, in ms. */
  get sessionTimeout(): number {
    return this.client.getSessionTimeout();
  }

  /** Waits up to `commandTimeout` for the client to be connected. */
  async ready(): Promise<void> {
    const timeout = this.settings.commandTimeout;
    if (!this.connected && !this.ended) await this.#changes.next(timeout);
    if (!this.connected) throw this.ended ?? this.unreachable(timeout);
  }

  expire(): void {
    this.fail(`: the session has expired${this.#advice()}`);
  }

  /**
   * Ends the connection permanently.
   * @param problem the part of the error message that follows the address
   */
  fail(problem: string, retryable = true): void {
    this.#end(new LockStoreError(`zookeeper at ${this.address}${problem}`, { retryable }));
    if (this.owned) kill(this.client);
  }

  /** Destroys the socket, so that the client reconnects to the next server in the same session. */
  drop(reason: string): void {
    // Passing an error makes the library clear this socket's timer, which would otherwise close the next socket.
    this.client.connectionManager?.socket?.destroy(new Error(reason));
  }

  /** Whether the connection attempt has lasted over `limit` ms. The library has no timeout for the session handshake. */
  connectingFor(limit: number): boolean {
    const connecting = this.client.connectionManager?.state === MANAGER_STATE.connecting;
    return !this.connected && connecting && performance.now() - this.#since > limit;
  }

  /** Removes the listeners and, if the store owns the client, closes the session on the server. */
  async close(reason: LockError): Promise<void> {
    const connected = this.connected;
    this.#end(reason);
    if (!this.owned) return;
    if (connected) {
      const closed = new Promise<void>((resolve) => {
        this.client.connectionManager?.on?.('state', (state: number) => {
          if (state === MANAGER_STATE.closed) resolve();
        });
        this.client.close();
      });
      // If the server does not confirm the close, the session expires.
      await within(closed, this.settings.commandTimeout, 'close()').catch(() => undefined);
    }
    kill(this.client);
  }

  #changed(code: number): void {
    if (code === CLIENT_STATE.connected) {
      this.connected = true;
      this.#failure = undefined;
      this.#changes.emit('change');
      this.listener?.connected(this.#since);
    } else if (code === CLIENT_STATE.expired) {
      this.expire();
    } else if (code === CLIENT_STATE.authFailed) {
      this.fail(' refuses the credentials', false);
    } else if (this.connected) {
      this.connected = false;
      this.listener?.disconnected();
    }
  }

  #end(cause: LockError): void {
    if (this.ended) return;
    this.ended = cause;
    this.connected = false;
    this.client.removeListener('state', this.#onState);
    this.client.connectionManager?.removeListener?.('state', this.#onManagerState);
    this.#changes.emit('change');
    this.watches.end();
    this.listener?.ended(cause);
  }

  unreachable(timeout?: number): LockStoreError {
    const cause = this.#failure;
    const inTime = timeout === undefined ? '' : ` within ${timeout} ms`;
    const why = cause === undefined ? '' : `: ${cause.message}`;
    const advice = this.owned ? '' : '. The store does not connect a client that you pass in: call client.connect()';
    const problem = `zookeeper at ${this.address} cannot be reached${inTime}${why}${advice}`;
    return new LockStoreError(problem, { cause });
  }

  #advice(): string {
    return this.owned ? '' : '. The client cannot recover: create a new client and a new store';
  }
}

interface Watch {
  readonly listeners: Set<() => void>;
  readonly watcher: () => void;
}

/**
 * Manages node watches. The client cannot remove a watcher, so all listeners of a path share one, which stays
 * registered until it fires. Every entry is eventually deleted, so watchers do not accumulate.
 */
class Watches {
  readonly #watches = new Map<string, Watch>();

  constructor(private readonly calls: Calls) {}

  /**
   * Reads a node, and calls `notify` once when it changes or is deleted. Returns the node and a function that stops the
   * watch.
   */
  async read(path: string, notify: () => void): Promise<{ readonly stop: () => void; readonly node: NodeData }> {
    const watch = this.#watches.get(path) ?? this.#add(path);
    watch.listeners.add(notify);
    const stop = (): void => void watch.listeners.delete(notify);
    try {
      return { stop, node: await this.calls.data(path, watch.watcher) };
    } catch (error) {
      stop();
      // A missing node registers no watcher. After a lost reply one may be registered, but its event finds no listener.
      if (codeOf(error) === ZK.noNode || watch.listeners.size === 0) this.#remove(path, watch);
      throw error;
    }
  }

  /** Wakes all waiters when the session ends, so that they poll again. */
  end(): void {
    for (const { watcher } of [...this.#watches.values()]) watcher();
  }

  #add(path: string): Watch {
    const watch: Watch = {
      listeners: new Set(),
      watcher: () => {
        this.#remove(path, watch);
        for (const notify of watch.listeners) notify();
      },
    };
    this.#watches.set(path, watch);
    return watch;
  }

  #remove(path: string, watch: Watch): void {
    if (this.#watches.get(path) === watch) this.#watches.delete(path);
  }
}

const installed = optionalPackage('node-zookeeper-client', 'createClient', async (rethrow) => {
  try {
    return await import('node-zookeeper-client');
  } catch (error) {
    return rethrow(error);
  }
});

// The delay after all servers have been tried. The library's default of one second is too long for a short session.
const MAX_BACKOFF_MS = 200;

/**
 * Creates an unconnected client.
 * @throws LockOptionsError if the package cannot be loaded
 */
export async function ownClient(
  settings: Pick<ZookeeperSettings, 'connectionString' | 'sessionTimeout' | 'auth'>,
  library: OptionalPackage = installed,
): Promise<ClientCalls> {
  const { connectionString = '', sessionTimeout, auth } = settings;
  const { createClient } = await loadPackage<typeof import('node-zookeeper-client')>(
    'zookeeperStore',
    library,
    'connectionString needs a client. Install node-zookeeper-client, or pass a client.',
  );
  const client = createClient(connectionString, { sessionTimeout, spinDelay: MAX_BACKOFF_MS, retries: 0 });
  patch(client);
  for (const { scheme, auth: secret } of auth) {
    client.addAuthInfo(scheme, typeof secret === 'string' ? Buffer.from(secret) : secret);
  }
  return client;
}

/** The internals of node-zookeeper-client 1.1 that are patched. */
interface Manager extends ConnectionManager {
  state: number;
  pendingBuffer: Buffer | null | undefined;
  connectTimeoutHandler: NodeJS.Timeout | null;
  readonly pendingQueue: readonly { readonly callback?: (error: unknown) => void }[];
  onSocketData(chunk: Buffer): void;
  onSocketConnected(): void;
  onSocketError(error: Error): void;
  emit(event: 'failure', error: Error): unknown;
  connect(): void;
}

const FRAME_HEADER_BYTES = 4;
const NOTHING = Buffer.alloc(0);

/**
 * Works around bugs of the library, in the store's own clients only:
 * - An unknown error code (quota, throttling) throws and ends the process. The patch fails only that request.
 * - Frames are read recursively, so thousands of short replies in one chunk overflow the stack. The patch uses a loop.
 * - The reason for a connection failure is not reported. The patch emits it as `failure`.
 * - A partial frame from a closed socket is prepended to the next socket's data. The patch discards it.
 */
export function patch(client: ClientCalls): void {
  const manager = client.connectionManager as unknown as Manager;
  const readFrame = manager.onSocketData.bind(manager);
  let reading = false;
  manager.onSocketData = (chunk) => {
    if (reading) return;
    reading = true;
    try {
      read(manager, readFrame, chunk);
    } finally {
      reading = false;
    }
  };
  const onSocketError = manager.onSocketError.bind(manager);
  manager.onSocketError = (error) => {
    onSocketError(error);
    manager.emit('failure', error);
  };
  manager.on?.('state', (state: number) => {
    if (state === MANAGER_STATE.connecting) manager.pendingBuffer = null;
  });
}

function read(manager: Manager, readFrame: (chunk: Buffer) => void, chunk: Buffer): void {
  for (let rest = chunk; ; rest = NOTHING) {
    const request = manager.pendingQueue[0];
    try {
      readFrame(rest);
    } catch (error) {
      if (request === undefined || request === manager.pendingQueue[0]) manager.socket?.destroy(error as Error);
      else request.callback?.(error);
    }
    const { pendingBuffer } = manager;
    if (!pendingBuffer || pendingBuffer.length < FRAME_HEADER_BYTES) return;
    if (pendingBuffer.length < FRAME_HEADER_BYTES + pendingBuffer.readInt32BE(0)) return;
  }
}

/** Destroys a client in any state. On a disconnected client, close() throws or causes another reconnect. */
export function kill(client: ClientCalls): void {
  const manager = client.connectionManager as unknown as Manager;
  manager.connect = () => undefined;
  manager.onSocketConnected = () => manager.socket?.destroy();
  // In this state, the library does not reconnect when the socket closes.
  manager.state = MANAGER_STATE.closing;
  clearTimeout(manager.connectTimeoutHandler ?? undefined);
  manager.socket?.destroy();
}
