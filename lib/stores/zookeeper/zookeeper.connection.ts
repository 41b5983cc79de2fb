import { EventEmitter, once } from 'node:events';
import { systemClock } from '../../core/contract/index.js';
import { LockUnavailableError, type LockError } from '../../core/errors/index.js';
import { within } from '../shared/bounded.js';
import { Calls, type NodeData } from './zookeeper.calls.js';
import { CLIENT_STATE, isConnected, MANAGER_STATE, type ClientCalls } from './zookeeper.client.js';
import { codeOf, ZK } from './zookeeper.errors.js';
import type { ZookeeperSettings } from './zookeeper.options.js';
import { kill } from './zookeeper.own-client.js';

export interface ConnectionListener {
  /** @param since when the attempt began that has succeeded, on the monotonic clock; -Infinity where that is not known */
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

/** One client and its one session at the server, on one connection to a server after another. */
export class ZookeeperConnection {
  readonly calls: Calls;
  readonly watches: Watches;
  /** The client was made here, and is closed here. */
  readonly owned: boolean;
  readonly chroot: string;
  listener: ConnectionListener | undefined;
  connected = false;
  /** Why it is over for good. */
  ended: LockError | undefined;
  /** Called with each attempt to connect that fails. */
  onTrouble: ((cause: unknown) => void) | undefined;

  /** Since when it has been trying to connect. */
  #since = -Infinity;
  readonly #changes = new Changes().setMaxListeners(0);
  /** Why the last attempt to connect has failed. Only clients of our own say so. */
  #failure: Error | undefined;
  readonly #onState = ({ code }: { readonly code: number }): void => this.#changed(code);
  readonly #onManagerState = (state: number): void => {
    if (state === MANAGER_STATE.connecting) this.#since = performance.now();
    // By its user. The session ends as soon as the server receives that: holders are notified before.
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
        this.onTrouble?.(this.unreachable());
      });
      client.connect();
    } else if (isConnected(client)) this.#changed(CLIENT_STATE.connected);
  }

  /** In hexadecimal digits, as in an entry's `ephemeralOwner`. */
  get sessionId(): string {
    return this.client.getSessionId().toString('hex');
  }

  /** ms that the server has agreed to. */
  get sessionTimeout(): number {
    return this.client.getSessionTimeout();
  }

  /** Resolves when it is connected, if that is soon. */
  async ready(): Promise<void> {
    const timeout = this.settings.commandTimeout;
    if (!this.connected && !this.ended) await this.#changes.next(timeout);
    if (!this.connected) throw this.ended ?? this.unreachable(timeout);
  }

  expire(): void {
    this.fail(`: the session has expired${this.#advice()}`);
  }

  /** Gives the client up. @param problem what is to be said of the servers */
  fail(problem: string, retryable = true): void {
    this.#end(new LockUnavailableError(`zookeeper at ${this.address}${problem}`, { retryable }));
    if (this.owned) kill(this.client);
  }

  /** Ends the connection, so that the client makes the next one, to the next server and in the same session. */
  drop(reason: string): void {
    // With an error: the library then also clears its timer for this connection, which would hit the next one.
    this.client.connectionManager?.socket?.destroy(new Error(reason));
  }

  /** Whether it has been trying to connect for longer than `limit` ms. The library waits for ever for a server to accept the session. */
  connectingFor(limit: number): boolean {
    const connecting = this.client.connectionManager?.state === MANAGER_STATE.connecting;
    return !this.connected && connecting && performance.now() - this.#since > limit;
  }

  /** Ends the session at the server, if the client is our own, and stops listening. */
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
      // Where the server does not confirm it, the session ends by itself.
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

  unreachable(timeout?: number): LockUnavailableError {
    const cause = this.#failure;
    const inTime = timeout === undefined ? '' : ` within ${timeout} ms`;
    const why = cause === undefined ? '' : `: ${cause.message}`;
    const advice = this.owned ? '' : '. Connecting it is yours: client.connect()';
    const problem = `zookeeper at ${this.address} cannot be reached${inTime}${why}${advice}`;
    return new LockUnavailableError(problem, { cause });
  }

  #advice(): string {
    return this.owned ? '' : ', and a client does not come back from that: make a new one, and a store with it';
  }
}

interface Watch {
  readonly listeners: Set<() => void>;
  readonly watcher: () => void;
}

/**
 * Watches of nodes. The client cannot remove a watcher: each path has one function, shared by all listeners, which stays until its event
 * comes. An entry's does come, when the entry is removed: there are never more of them than entries.
 */
class Watches {
  readonly #watches = new Map<string, Watch>();

  constructor(private readonly calls: Calls) {}

  /** Reads a node, and notifies once when it changes or is removed. @returns how to stop, and the node */
  async read(path: string, notify: () => void): Promise<{ readonly stop: () => void; readonly node: NodeData }> {
    const watch = this.#watches.get(path) ?? this.#add(path);
    watch.listeners.add(notify);
    const stop = (): void => void watch.listeners.delete(notify);
    try {
      return { stop, node: await this.calls.data(path, watch.watcher) };
    } catch (error) {
      stop();
      // Nothing was registered. After a lost answer something may have been, and its event finds no listener.
      if (codeOf(error) === ZK.noNode || watch.listeners.size === 0) this.#remove(path, watch);
      throw error;
    }
  }

  /** Session ended: wake all waiters so that they check again. */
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
