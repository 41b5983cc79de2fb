import { EventEmitter, once } from 'node:events';
import { systemClock, type RetryListener } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { detailOf, LockStoreError, OR_PASS_CLIENT, type LockError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import {
  checkInternals,
  chrootOf,
  dropSocket,
  kill,
  onFailure,
  onPhase,
  patch,
  phaseOf,
  type Phase,
} from './node-zookeeper-client-internals.js';
import type { RawClient } from './zookeeper-driver.js';
import type { ZookeeperSettings } from './zookeeper-options.js';
import { ZookeeperRequests } from './zookeeper-requests.js';
import { ZookeeperWatches } from './zookeeper-watches.js';

/** The codes of the library's `State`. */
const CLIENT_STATE = { connected: 3, authFailed: 4, expired: -122 } as const;

const installed = optionalPackage('node-zookeeper-client', 'createClient', async (rethrow) => {
  try {
    return await import('node-zookeeper-client');
  } catch (error) {
    return rethrow(error);
  }
});

// The delay after all servers have been tried. The default of one second is too long for a short session.
const SPIN_DELAY_MS = 200;

export interface ConnectionListener {
  /** `since` is the start of the successful attempt, on the monotonic clock, or `-Infinity` if unknown. */
  connected(since: number): void;
  disconnected(): void;
  ended(cause: LockError): void;
}

export type Using<T> = (connection: ZookeeperConnection) => Promise<T>;

/** A client and its single session, which lasts across reconnects to different servers. */
export class ZookeeperConnection {
  readonly requests: ZookeeperRequests;
  readonly watches: ZookeeperWatches;
  readonly owned: boolean;
  readonly chroot: string;
  listener: ConnectionListener | undefined;
  connected = false;
  ended: LockError | undefined;
  onRetry: RetryListener | undefined;

  #since = -Infinity;
  readonly #createdAt = performance.now();
  readonly #changes = new Changes().setMaxListeners(0);
  /** Only the store's own clients report why a connection attempt failed. */
  #failure: Error | undefined;
  readonly #onState = ({ code }: { readonly code: number }): void => this.#changed(code);
  readonly #stopWatchingPhase: () => void;

  constructor(
    readonly client: RawClient,
    readonly address: string,
    private readonly settings: ZookeeperSettings,
  ) {
    this.owned = settings.client === undefined;
    this.chroot = chrootOf(client);
    this.requests = new ZookeeperRequests(client, address, settings);
    this.watches = new ZookeeperWatches(this.requests);
    client.on('state', this.#onState);
    this.#stopWatchingPhase = onPhase(client, (phase) => this.#phaseChanged(phase));
    if (this.owned) {
      let failures = 0;
      onFailure(client, (failure) => {
        this.#failure = failure;
        failures += 1;
        this.onRetry?.(this.unreachable(), { tentative: failures <= address.split(',').length });
      });
      client.connect();
    } else if (isConnected(client)) this.#changed(CLIENT_STATE.connected);
  }

  /** In hexadecimal, for comparison with a node's `ephemeralOwner`. */
  get sessionId(): string {
    return this.client.getSessionId().toString('hex');
  }

  /** As negotiated with the server, in ms. */
  get sessionTimeout(): number {
    return this.client.getSessionTimeout();
  }

  async ready(): Promise<void> {
    const timeout = this.settings.commandTimeout;
    if (!this.connected && !this.ended) await this.#changes.next(timeout);
    if (!this.connected) throw this.ended ?? this.unreachable(timeout);
  }

  expire(): void {
    this.fail(`: the session has expired${this.#advice()}`);
  }

  /** Ends the connection permanently. `problem` follows the address in the error message. */
  fail(problem: string, retryable = true): void {
    this.#end(new LockStoreError(`zookeeper at ${this.address}${problem}`, { retryable }));
    if (this.owned) kill(this.client);
  }

  /** Makes the client reconnect to the next server, in the same session. */
  drop(reason: string): void {
    dropSocket(this.client, reason);
  }

  /** The library has no timeout for the session handshake. */
  connectingFor(limit: number): boolean {
    const connecting = phaseOf(this.client) === 'connecting';
    // The user's client may have begun its attempt a moment before the store got it.
    return !this.connected && connecting && performance.now() - Math.max(this.#since, this.#createdAt) > limit;
  }

  async close(reason: LockError): Promise<void> {
    const connected = this.connected;
    this.#end(reason);
    if (!this.owned) return;
    if (connected) {
      const closed = new Promise<void>((resolve) => {
        onPhase(this.client, (phase) => {
          if (phase === 'closed') resolve();
        });
        this.client.close();
      });
      // If the server does not confirm the close, the session expires.
      await within(closed, this.settings.commandTimeout, 'close()').catch(() => undefined);
    }
    kill(this.client);
  }

  unreachable(timeout?: number): LockStoreError {
    const cause = this.#failure;
    const inTime = timeout === undefined ? '' : ` within ${timeout} ms`;
    const why = cause === undefined ? '' : `: ${detailOf(cause)}`;
    const advice = this.owned ? '' : '. The store does not connect a client that you pass in: call client.connect()';
    const problem = `zookeeper at ${this.address} cannot be reached${inTime}${why}${advice}`;
    return new LockStoreError(problem, { cause });
  }

  #phaseChanged(phase: Phase): void {
    if (phase === 'connecting') this.#since = performance.now();
    // The user is closing the client. Notify the holders now, before the server ends the session.
    else if (phase === 'closing') this.fail(`: the client was closed${this.#advice()}`);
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
    this.#stopWatchingPhase();
    this.#changes.emit('change');
    this.watches.end();
    this.listener?.ended(cause);
  }

  #advice(): string {
    return this.owned ? '' : '. The client cannot recover: create a new client and a new store';
  }
}

export class Changes extends EventEmitter {
  async next(timeout: number): Promise<void> {
    const end = new AbortController();
    const timer = systemClock.after(timeout, () => end.abort());
    await once(this, 'change', { signal: end.signal }).catch(() => undefined);
    timer.cancel();
  }
}

export async function ownClient(
  settings: Pick<ZookeeperSettings, 'connectionString' | 'sessionTimeout' | 'auth'>,
  library: OptionalPackage = installed,
): Promise<RawClient> {
  const { connectionString = '', sessionTimeout, auth } = settings;
  const { createClient } = await loadPackage<typeof import('node-zookeeper-client')>('zookeeperStore', library, [
    'connectionString needs a client. Install node-zookeeper-client',
    OR_PASS_CLIENT,
    '.',
  ]);
  const client = createClient(connectionString, { sessionTimeout, spinDelay: SPIN_DELAY_MS, retries: 0 });
  checkInternals(client);
  patch(client);
  for (const { scheme, auth: secret } of auth) {
    client.addAuthInfo(scheme, typeof secret === 'string' ? Buffer.from(secret) : secret);
  }
  return client;
}

/** A closing client still reports the connected state. */
export function isConnected(client: RawClient): boolean {
  return client.getState().code === CLIENT_STATE.connected && phaseOf(client) !== 'closing';
}
