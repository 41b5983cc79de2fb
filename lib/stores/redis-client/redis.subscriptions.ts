import { systemClock, type Timer } from '../../core/contract/index.js';
import { LockStoreError } from '../../core/errors/index.js';
import { bounded } from '../shared/bounded.js';
import { retryStrategy } from './client.options.js';
import type { ListeningConnection, RedisDriver } from './redis.driver.js';
import { isPermanent, toLockError } from './redis.errors.js';

/** The message that a process publishes to itself to test its subscription. */
const ECHO = '';
/** Client libraries have no timeout for the replies to their handshake. */
const HANDSHAKE_TIMEOUT_MS = 5_000;

/**
 * Manages the pub/sub connection of a process and its channels. The channels are tracked here because a disconnected
 * client would queue one command for every change.
 *
 * A connection that is silent or refused (after an ACL or password change) is replaced until one works. Each new
 * connection gets the client's current credentials.
 */
export class Subscriptions {
  /** Called when the connection fails, and for each failed reconnection attempt. */
  onFailure: ((cause: unknown) => void) | undefined;
  /** Called when the channels have been resubscribed. Messages may have been lost in the meantime. */
  onRestored: (() => void) | undefined;
  readonly #listeners = new Map<string, (message: string) => void>();
  readonly #sent = new Set<string>();
  /** By channel, the caller that waits for the connection. */
  readonly #waiting = new Map<string, (failure?: { readonly cause: unknown }) => void>();
  #warn: ((cause?: unknown) => void) | undefined;
  #connection: ListeningConnection;
  #reopenTimer: Timer | undefined;
  #attempt = 0;
  #refused = false;
  #destroyed = false;
  #verifiedAt = systemClock.now();
  /** When {@link verify} first found the connection not ready. */
  #unreadySince: number | undefined;
  #onEcho: (() => void) | undefined;

  constructor(
    private readonly driver: RedisDriver,
    /** The time within which a confirmation or the echo message must arrive, in ms. */
    private readonly timeout: number,
    /** The poll interval of waiters, in ms. */
    private readonly pollInterval: number,
  ) {
    this.#connection = this.#createConnection();
    // This connection has probably failed in the same way.
    driver.onReplaced = () => this.#reopen();
  }

  /** Calls `warn` when messages stop arriving although the server is reachable, and again when they resume. */
  report(warn: (warning: string) => void): void {
    const { driver, pollInterval } = this;
    this.#warn = (cause) =>
      warn(
        cause === undefined
          ? `redis at ${driver.address}: wake-ups arrive again.`
          : `${toLockError(cause, driver.address).message}. The connection for wake-ups is being reopened. Until then, waiters poll ` +
              `every ${pollInterval} ms. If an ACL or a password has changed, give the client the new credentials.`,
      );
  }

  /**
   * Subscribes to a channel, and waits up to `timeout` ms for the server's confirmation. The subscription is restored
   * after a reconnect.
   */
  confirmed(channel: string, listener: (message: string) => void, timeout: number): Promise<void> {
    const { address } = this.driver;
    return bounded(() => this.subscribe(channel, listener), {
      timeout,
      late: () => new LockStoreError(`redis at ${address} did not confirm a subscription within ${timeout} ms`),
      failure: (error) => toLockError(error, address),
    });
  }

  /** Subscribes to a channel. If it is unsubscribed before there is a connection, the promise never settles. */
  async subscribe(channel: string, listener: (message: string) => void): Promise<void> {
    this.#listeners.set(channel, listener);
    if (!this.#connection.ready) {
      return new Promise((resolve, reject) => {
        this.#waiting.set(channel, (failure) => (failure ? reject(failure.cause) : resolve()));
        this.#connection.start();
      });
    }
    const connection = this.#connection;
    await bounded(() => this.#send(channel), {
      timeout: this.timeout,
      late: () => {
        // Further subscriptions would accumulate in the client of a silent connection.
        if (connection === this.#connection) this.#reopen();
        return new Error(`a subscription was not confirmed within ${this.timeout} ms`);
      },
      failure: (error) => {
        if (connection === this.#connection && connection.ready) this.#reopenLater(error);
        return error;
      },
    });
  }

  async unsubscribe(channel: string): Promise<void> {
    this.#listeners.delete(channel);
    this.#waiting.delete(channel);
    if (this.#connection.ready && this.#sent.delete(channel)) await this.#connection.unsubscribe(channel);
  }

  /**
   * Publishes an echo message, at most once per poll interval, and reopens the connection if the message does not
   * arrive or arrives only through replication. Never rejects.
   */
  async verify(): Promise<void> {
    const { timeout, pollInterval } = this;
    const connection = this.#connection;
    const [channel] = this.#sent;
    if (!connection.ready) {
      this.#unreadySince ??= systemClock.now();
      if (systemClock.now() > this.#unreadySince + HANDSHAKE_TIMEOUT_MS) this.#reopen();
      return;
    }
    if (systemClock.now() < this.#verifiedAt + pollInterval || channel === undefined) return;
    // Prevents concurrent checks.
    this.#verifiedAt = Infinity;
    const echo = new Promise<void>((resolve) => (this.#onEcho = resolve));
    const late = (): Error => new Error(`a pub/sub test message did not arrive within ${timeout} ms`);
    const publish = async (): Promise<unknown> => (await this.driver.node(channel)).command('PUBLISH', channel, ECHO);
    // A failed PUBLISH says nothing about the subscriber connection.
    const receivers = await bounded(publish, { timeout, late }).catch(() => undefined);
    // The primary does not count a subscriber on a replica, so it would treat this process as dead. In a cluster, the
    // count covers only one node and proves nothing.
    if (Number(receivers) === 0 && !this.driver.clustered) {
      if (connection === this.#connection) this.#reopen();
    } else if (receivers !== undefined) {
      await bounded(() => echo, { timeout, late }).catch((error: unknown) => {
        if (connection === this.#connection) this.#reopenLater(error);
      });
    }
    this.#verifiedAt = systemClock.now();
  }

  destroy(): void {
    this.#destroyed = true;
    this.#reopenTimer?.cancel();
    this.#listeners.clear();
    this.#connection.destroy();
  }

  #createConnection(): ListeningConnection {
    const connection = this.driver.listener((channel, message) => {
      if (message === ECHO) this.#onEcho?.();
      else this.#listeners.get(channel)?.(message);
    });
    const isCurrent = (): boolean => connection === this.#connection && !this.#destroyed;
    connection.listen({
      ready: () => {
        if (isCurrent()) void this.#restore();
      },
      // The client reconnects by itself, and polling bridges the gap.
      failed: (error) => {
        if (!isCurrent()) return;
        this.#settle({ cause: error });
        this.onFailure?.(error);
        // A wrong password is reported only by this event. Some clients keep retrying with it; others have ended by the
        // next tick.
        setImmediate(() => {
          if (isCurrent() && (connection.ended || isPermanent(error))) this.#reopenLater(error);
        });
      },
      ended: () => {
        if (isCurrent()) this.#reopenLater(undefined);
      },
    });
    return connection;
  }

  async #send(channel: string): Promise<void> {
    this.#sent.add(channel);
    await this.#connection.subscribe(channel);
  }

  async #restore(): Promise<void> {
    const connection = this.#connection;
    this.#unreadySince = undefined;
    const stale = [...this.#sent].filter((channel) => !this.#listeners.has(channel));
    this.#sent.clear();
    const sent = [...this.#listeners.keys()].map((channel) => this.#send(channel));
    try {
      await Promise.all([...sent, ...stale.map((channel) => connection.unsubscribe(channel))]);
    } catch (error) {
      this.#settle({ cause: error });
      // A connection that dropped in the meantime reconnects by itself.
      if (connection === this.#connection && (connection.ready || connection.ended)) this.#reopenLater(error);
      return;
    }
    this.#attempt = 0;
    this.#settle();
    this.onRestored?.();
    if (!this.#refused) return;
    this.#refused = false;
    this.#warn?.();
  }

  #settle(failure?: { readonly cause: unknown }): void {
    for (const settle of this.#waiting.values()) settle(failure);
    this.#waiting.clear();
  }

  #reopenLater(cause: unknown): void {
    if (this.#destroyed || this.#reopenTimer !== undefined) return;
    this.onFailure?.(cause);
    if (cause !== undefined && !this.#refused) {
      this.#refused = true;
      this.#warn?.(cause);
    }
    this.#attempt += 1;
    this.#reopenTimer = systemClock.after(retryStrategy(this.#attempt), () => this.#reopen(true));
  }

  /** @param connects whether to connect now. Otherwise, the next subscription does. */
  #reopen(connects = this.#listeners.size > 0): void {
    if (this.#destroyed) return;
    this.#reopenTimer?.cancel();
    this.#reopenTimer = undefined;
    this.#unreadySince = undefined;
    const old = this.#connection;
    this.#sent.clear();
    this.#connection = this.#createConnection();
    old.destroy();
    if (this.#connection.ready) void this.#restore();
    else if (connects) this.#connection.start();
  }
}
