import { EventEmitter, once } from 'node:events';
import { systemClock } from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { within } from '../../common/deadline.js';
import { Calls, type NodeData } from './zookeeper-calls.js';
import { CLIENT_STATE, isConnected, MANAGER_STATE, type ClientCalls } from './zookeeper-client.js';
import { codeOf, ZK } from './zookeeper-errors.js';
import type { ZookeeperSettings } from './zookeeper-options.js';
import { kill } from './zookeeper-own-client.js';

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
