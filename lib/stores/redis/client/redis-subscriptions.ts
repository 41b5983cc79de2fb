import { systemClock, type Timer } from '../../../core/contract/index.js';
import { bounded } from '../../common/deadline.js';
import { retryStrategy } from './client-options.js';
import type { RedisConnection } from './redis-connection.js';
import type { ListeningConnection } from './redis-driver.js';
import { isPermanent, toLockError } from './redis-errors.js';
import { publishScript } from './redis-script.js';

/** The message that a process publishes to itself to test its subscription. */
const ECHO = '';
/** Client libraries have no timeout for the replies to their handshake. */
const HANDSHAKE_TIMEOUT_MS = 5_000;
/** A server that refuses pub/sub may do so for good, so new connections become rare. */
const MAX_RETRY_DELAY_MS = 10_000;
/** The range of the poll interval while no notifications arrive. */
const MIN_POLL_MS = 10;
const MAX_POLL_MS = 250;

export interface SubscriptionSettings {
  /** The time within which a confirmation or the test message must arrive, in ms. */
  readonly timeout: number;
  /** The poll interval of waiters that are notified, in ms. */
  readonly pollInterval: number;
  /** The name of a key that the store's user may access. */
  readonly key: string;
  /** Called once when notifications fail although the server is reachable, and once when they arrive again. */
  readonly warn: (warning: string) => void;
}

export interface ChannelListener {
  readonly onMessage: (message: string) => void;
  /** Called each time the subscription takes effect. Earlier messages may have been lost. */
  readonly onSubscribed?: () => void;
}

/**
 * Returns the poll interval of a waiter, in ms. Without notifications, it starts short and grows with `waited`, the
 * time without progress.
 */
export function pollIntervalOf(
  { pollInterval }: { readonly pollInterval: number },
  isLive: boolean,
  waited: number,
): number {
  return isLive ? pollInterval : Math.min(Math.max(waited / 4, MIN_POLL_MS), MAX_POLL_MS, pollInterval);
}

/**
 * Manages the pub/sub connection of a process and its channels. The channels are tracked here because a disconnected
 * client would queue one command for every change.
 *
 * Notifications are an optimisation, so no method fails. A connection that is silent or refused is replaced until a
 * test message arrives on it, and waiters poll in the meantime.
 */
export class Subscriptions {
  /** Called when the connection fails, and for each failed reconnection attempt. */
  onFailure: ((cause: unknown) => void) | undefined;
  readonly #listeners = new Map<string, ChannelListener>();
  /** The channels that were sent since the client last connected, and whether the server has confirmed each. */
  #sent = new Map<string, boolean>();
  #connection: ListeningConnection;
  /** Set while the connection is closed and awaits its replacement. */
  #reopenTimer: Timer | undefined;
  #attempt = 0;
  #isLive = false;
  #hasWarned = false;
  #isDestroyed = false;
  #testedAt = -Infinity;
  /** The connection that is being tested. */
  #testing: ListeningConnection | undefined;
  /** When {@link verify} first found the connection not ready. */
  #unreadySince: number | undefined;
  #onEcho: (() => void) | undefined;
  #onTested: (() => void) | undefined;

  constructor(
    private readonly server: RedisConnection,
    private readonly settings: SubscriptionSettings,
  ) {
    this.#connection = this.#createConnection();
    // This connection has probably failed in the same way.
    server.driver.onReplaced = () => this.#reopen();
  }

  /** Whether the latest test has shown that notifications arrive, and the connection has not been lost since. */
  get isLive(): boolean {
    return this.#isLive && !this.#isClosed && this.#connection.ready;
  }

  /** Subscribes at start-up. Resolves when it is known whether notifications arrive. */
  async open(channel: string, listener: ChannelListener): Promise<void> {
    const tested = new Promise<void>((resolve) => (this.#onTested = resolve));
    this.subscribe(channel, listener);
    if (this.#isLive || this.#isClosed) return;
    await withTimeout(() => tested, HANDSHAKE_TIMEOUT_MS, 'a subscription was not ready').catch((error: unknown) =>
      this.#fail(error),
    );
  }

  /** Subscribes to a channel, now and after each reconnect. */
  subscribe(channel: string, listener: ChannelListener): void {
    this.#listeners.set(channel, listener);
    if (this.#isClosed) return;
    if (this.#connection.ready) void this.#send([channel]);
    else this.#connection.start();
  }

  unsubscribe(channel: string): void {
    this.#listeners.delete(channel);
    if (this.#connection.ready && this.#sent.delete(channel)) this.#sendUnsubscribe(channel);
  }

  /** Checks that notifications still arrive, at most once per poll interval. Called while a caller is waiting. */
  verify(): void {
    if (this.#isClosed) return;
    const now = systemClock.now();
    if (this.#connection.ready) {
      if (!this.#isLive || now >= this.#testedAt + this.settings.pollInterval) void this.#test();
    } else if (this.#listeners.size > 0 && now > (this.#unreadySince ??= now) + HANDSHAKE_TIMEOUT_MS) {
      this.#fail(new Error(`a subscription was not ready within ${HANDSHAKE_TIMEOUT_MS} ms`));
    }
  }

  destroy(): void {
    this.#isDestroyed = true;
    this.#reopenTimer?.cancel();
    this.#listeners.clear();
    this.#connection.destroy();
    this.#onTested?.();
  }

  get #isClosed(): boolean {
    return this.#isDestroyed || this.#reopenTimer !== undefined;
  }

  #isCurrent(connection: ListeningConnection): boolean {
    return connection === this.#connection && !this.#isClosed;
  }

  #createConnection(): ListeningConnection {
    const connection = this.server.driver.listener((channel, message) => {
      if (message === ECHO) this.#onEcho?.();
      else this.#listeners.get(channel)?.onMessage(message);
    });
    connection.listen({
      ready: () => {
        if (this.#isCurrent(connection)) this.#restore();
      },
      // The client reconnects by itself, and polling bridges the gap.
      failed: (error) => {
        if (!this.#isCurrent(connection)) return;
        // A wrong password is reported only by this event, and some clients keep retrying with it.
        if (isPermanent(error) || !this.#isLive) this.#fail(error);
        else this.onFailure?.(error);
      },
      ended: () => {
        if (this.#isCurrent(connection)) this.#fail(this.#isLive ? undefined : new Error('the connection was closed'));
      },
    });
    return connection;
  }

  #restore(): void {
    // node-redis restores its subscriptions by itself.
    for (const channel of this.#sent.keys()) if (!this.#listeners.has(channel)) this.#sendUnsubscribe(channel);
    this.#sent = new Map();
    void this.#send([...this.#listeners.keys()]);
  }

  async #send(channels: readonly string[]): Promise<void> {
    const [connection, sent] = [this.#connection, this.#sent];
    for (const channel of channels) sent.set(channel, false);
    const send = () => Promise.all(channels.map((channel) => connection.subscribe(channel)));
    try {
      await withTimeout(send, this.settings.timeout, 'a subscription was not confirmed');
    } catch (error) {
      // A connection that has worked reconnects by itself after a drop.
      const hasDropped = this.#isLive && (sent !== this.#sent || !connection.ready);
      if (this.#isCurrent(connection) && !hasDropped) this.#fail(error);
      return;
    }
    if (!this.#isCurrent(connection) || sent !== this.#sent) return;
    this.#unreadySince = undefined;
    for (const channel of channels.filter((each) => sent.has(each))) {
      sent.set(channel, true);
      this.#listeners.get(channel)?.onSubscribed?.();
    }
    if (this.#isLive) this.#attempt = 0;
    else await this.#test();
  }

  #sendUnsubscribe(channel: string): void {
    // Messages for a channel without a listener are ignored.
    this.#connection.unsubscribe(channel).catch(() => undefined);
  }

  /** Publishes a test message in the way that notifications are published, and waits for it. */
  async #test(): Promise<void> {
    const [connection, sent] = [this.#connection, this.#sent];
    const channel = this.#confirmedChannel();
    if (channel === undefined || this.#testing === connection) return;
    this.#testing = connection;
    const echo = new Promise<void>((resolve) => (this.#onEcho = resolve));
    let isPublished = false;
    try {
      await this.#publishEcho(channel);
      isPublished = sent.has(channel);
      await withTimeout(() => echo, this.settings.timeout, 'a pub/sub test message did not arrive');
      if (this.#isCurrent(connection)) this.#succeed();
    } catch (error) {
      // The test proves nothing if the subscription ended in the meantime.
      if (!this.#isCurrent(connection) || sent !== this.#sent || !(isPublished || sent.has(channel))) return;
      // A failover or an outage causes this too, so it is reported only if it happens again on a new connection.
      const isDoubtful = this.#isLive && !isPublished;
      this.#isLive = false;
      this.#fail(isDoubtful ? undefined : error);
    } finally {
      if (this.#testing === connection) this.#testing = undefined;
      this.#testedAt = systemClock.now();
    }
  }

  #confirmedChannel(): string | undefined {
    for (const [channel, isConfirmed] of this.#sent) if (isConfirmed) return channel;
    return undefined;
  }

  async #publishEcho(channel: string): Promise<void> {
    const { server, settings } = this;
    const { key, timeout } = settings;
    const published = server.run(publishScript, [key], [channel, ECHO], { timeout });
    if (server.driver.clustered) {
      // The count covers only one node.
      await published.catch(() => server.publish(channel, ECHO, channel, timeout));
      return;
    }
    // The scripts would treat this process as dead. For example, a primary does not count a subscriber on its replica.
    if ((await published).reply === 0) throw new Error('PUBLISH does not reach the subscriber');
  }

  #succeed(): void {
    this.#isLive = true;
    this.#attempt = 0;
    this.#onTested?.();
    if (this.#hasWarned) this.settings.warn(`redis at ${this.server.address}: notifications arrive again.`);
    this.#hasWarned = false;
  }

  /**
   * Closes the connection, and opens another after a delay.
   *
   * @param cause `undefined` if a new connection is likely to work
   */
  #fail(cause: unknown): void {
    if (this.#isClosed) return;
    if (cause !== undefined) this.#isLive = false;
    // Requests report an outage.
    if (cause !== undefined && !this.#hasWarned && this.server.readiness.isReady()) {
      this.#hasWarned = true;
      this.settings.warn(
        `${toLockError(cause, this.server.address).message.replace(/\.$/, '')}. Notifications do not arrive, so waiters poll, ` +
          'which is slower. For notifications, the Redis user needs PUBLISH, SUBSCRIBE and the channels of the prefix.',
      );
    }
    this.#attempt += 1;
    const delay = this.#hasWarned
      ? Math.min(50 * 2 ** this.#attempt, MAX_RETRY_DELAY_MS)
      : retryStrategy(this.#attempt);
    this.#reopenTimer = systemClock.after(delay, () => this.#reopen());
    // Deferred, because this may run in an event of the client, which still uses its socket.
    const connection = this.#connection;
    queueMicrotask(() => connection.destroy());
    this.onFailure?.(cause);
    this.#onTested?.();
  }

  #reopen(): void {
    if (this.#isDestroyed) return;
    const old = this.#isClosed ? undefined : this.#connection;
    this.#reopenTimer?.cancel();
    this.#reopenTimer = undefined;
    this.#unreadySince = undefined;
    this.#sent = new Map();
    this.#connection = this.#createConnection();
    old?.destroy();
    // Otherwise, the next subscription connects.
    if (this.#listeners.size > 0) this.#connection.start();
  }
}

/** Rejects with "`problem` within N ms" if `call` has not settled in time. */
function withTimeout<T>(call: () => Promise<T>, timeout: number, problem: string): Promise<T> {
  return bounded(call, { timeout, late: () => new Error(`${problem} within ${timeout} ms`) });
}
