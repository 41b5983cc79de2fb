import { systemClock, type Timer } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { backoff } from '../../../utils/backoff.js';
import type { RedisConnection } from './redis-connection.js';
import { reconnectDelay, type Subscriber } from './redis-driver.js';
import { isPermanent, toLockError } from './redis-errors.js';
import { publishScript } from './common-scripts.js';

/** The message that a process publishes to itself to test its subscription. */
const ECHO = '';
/** Client libraries have no timeout for the replies to their handshake. */
const HANDSHAKE_TIMEOUT_MS = 5_000;
/** A server may refuse pub/sub permanently, so retries become rare. */
const REFUSED_BACKOFF = { initial: 100, max: 10_000 };
/** The range of the poll interval while no notifications arrive. */
const MIN_POLL_MS = 10;
const MAX_POLL_MS = 250;

interface SubscriptionSettings {
  /** The wait for a confirmation or the test message, in ms. */
  readonly timeout: number;
  readonly pollInterval: number;
  /** Any key that the store's user may access. */
  readonly key: string;
  /** Called once when notifications stop although the server is reachable, and once when they resume. */
  readonly warn: (warning: string) => void;
}

interface ChannelListener {
  readonly onMessage: (message: string) => void;
  /** Called each time the subscription takes effect. Earlier messages may have been lost. */
  readonly onSubscribed?: () => void;
}

/**
 * Manages a pub/sub connection. It tracks the channels, because a disconnected client would queue every change.
 *
 * Notifications are an optimisation, so no method fails. A silent or refused connection is replaced until a test
 * message arrives, and waiters poll in the meantime.
 */
export class Subscriptions {
  /** Called when the connection fails, and for each failed reconnection attempt. */
  onFailure: ((cause: unknown) => void) | undefined;
  readonly #listeners = new Map<string, ChannelListener>();
  /** The channels sent on this connection, and whether each is confirmed. */
  #sent = new Map<string, boolean>();
  #subscriber: Subscriber;
  /** Set while the connection is closed and awaits its replacement. */
  #reopenTimer: Timer | undefined;
  #retries = 0;
  #isLive = false;
  #hasWarned = false;
  #isDestroyed = false;
  #testedAt = -Infinity;
  #testing: Subscriber | undefined;
  #unreadySince: number | undefined;
  #onEcho: (() => void) | undefined;
  #onTested: (() => void) | undefined;

  constructor(
    private readonly connection: RedisConnection,
    private readonly settings: SubscriptionSettings,
  ) {
    this.#subscriber = this.#createSubscriber();
    // This connection has probably failed in the same way.
    connection.driver.onReplaced = () => this.#reopen();
  }

  /** Whether notifications are known to arrive. */
  get isLive(): boolean {
    return this.#isLive && !this.#isClosed && this.#subscriber.ready;
  }

  /** Subscribes, and resolves when it is known whether notifications arrive. */
  async open(channel: string, listener: ChannelListener): Promise<void> {
    const tested = new Promise<void>((resolve) => (this.#onTested = resolve));
    this.subscribe(channel, listener);
    if (this.#isLive || this.#isClosed) return;
    await this.#within(tested, HANDSHAKE_TIMEOUT_MS, 'the pub/sub handshake').catch((error: unknown) =>
      this.#fail(error),
    );
  }

  subscribe(channel: string, listener: ChannelListener): void {
    this.#listeners.set(channel, listener);
    if (this.#isClosed) return;
    if (this.#subscriber.ready) void this.#send([channel]);
    else this.#subscriber.start();
  }

  unsubscribe(channel: string): void {
    this.#listeners.delete(channel);
    if (this.#subscriber.ready && this.#sent.delete(channel)) this.#sendUnsubscribe(channel);
  }

  async publish(channel: string, message: string): Promise<void> {
    await this.#publish(channel, message).catch(() => undefined);
  }

  /** Tests the subscription while a caller waits, at most once per poll interval. */
  verify(): void {
    if (this.#isClosed) return;
    const now = systemClock.now();
    if (this.#subscriber.ready) {
      if (!this.#isLive || now >= this.#testedAt + this.settings.pollInterval) void this.#test();
    } else if (this.#listeners.size > 0 && now > (this.#unreadySince ??= now) + HANDSHAKE_TIMEOUT_MS) {
      this.#fail(new Error(`a subscription was not ready within ${HANDSHAKE_TIMEOUT_MS} ms`));
    }
  }

  destroy(): void {
    this.#isDestroyed = true;
    this.#reopenTimer?.cancel();
    this.#listeners.clear();
    this.#subscriber.destroy();
    this.#onTested?.();
  }

  get #isClosed(): boolean {
    return this.#isDestroyed || this.#reopenTimer !== undefined;
  }

  #isCurrent(subscriber: Subscriber): boolean {
    return subscriber === this.#subscriber && !this.#isClosed;
  }

  #createSubscriber(): Subscriber {
    const subscriber = this.connection.driver.subscriber((channel, message) => {
      if (message === ECHO) this.#onEcho?.();
      else this.#listeners.get(channel)?.onMessage(message);
    });
    subscriber.listen({
      ready: () => {
        if (this.#isCurrent(subscriber)) this.#restore();
      },
      // The client reconnects by itself, and polling bridges the gap.
      failed: (error) => {
        if (!this.#isCurrent(subscriber)) return;
        // A wrong password is reported only by this event, and some clients keep retrying with it.
        if (isPermanent(error) || !this.#isLive) this.#fail(error);
        else this.onFailure?.(error);
      },
      ended: () => {
        if (this.#isCurrent(subscriber)) this.#fail(this.#isLive ? undefined : new Error('the connection was closed'));
      },
    });
    return subscriber;
  }

  #restore(): void {
    // node-redis restores its subscriptions by itself.
    for (const channel of this.#sent.keys()) if (!this.#listeners.has(channel)) this.#sendUnsubscribe(channel);
    this.#sent = new Map();
    void this.#send([...this.#listeners.keys()]);
  }

  async #send(channels: readonly string[]): Promise<void> {
    const [subscriber, sent] = [this.#subscriber, this.#sent];
    for (const channel of channels) sent.set(channel, false);
    try {
      const confirmed = Promise.all(channels.map((channel) => subscriber.subscribe(channel)));
      await this.#within(confirmed, this.settings.timeout, 'SUBSCRIBE');
    } catch (error) {
      // A connection that has worked reconnects by itself after a drop.
      const hasDropped = this.#isLive && (sent !== this.#sent || !subscriber.ready);
      if (this.#isCurrent(subscriber) && !hasDropped) this.#fail(error);
      return;
    }
    if (!this.#isCurrent(subscriber) || sent !== this.#sent) return;
    this.#unreadySince = undefined;
    for (const channel of channels.filter((each) => sent.has(each))) {
      sent.set(channel, true);
      this.#listeners.get(channel)?.onSubscribed?.();
    }
    if (this.#isLive) this.#retries = 0;
    else await this.#test();
  }

  #sendUnsubscribe(channel: string): void {
    // Messages for a channel without a listener are ignored.
    this.#subscriber.unsubscribe(channel).catch(() => undefined);
  }

  /** Publishes a test message in the way that notifications are published, and waits for it. */
  async #test(): Promise<void> {
    const [subscriber, sent] = [this.#subscriber, this.#sent];
    const channel = sent.keys().find((each) => sent.get(each));
    if (channel === undefined || this.#testing === subscriber) return;
    this.#testing = subscriber;
    const echo = new Promise<void>((resolve) => (this.#onEcho = resolve));
    let isPublished = false;
    try {
      // The scripts would treat this process as dead. A primary does not count a subscriber on its replica.
      if ((await this.#publish(channel, ECHO)) === 0) throw new Error('PUBLISH does not reach the subscriber');
      isPublished = sent.has(channel);
      await this.#within(echo, this.settings.timeout, 'a pub/sub test message');
      if (this.#isCurrent(subscriber)) this.#succeed();
    } catch (error) {
      // The test proves nothing if the subscription ended in the meantime.
      if (!this.#isCurrent(subscriber) || sent !== this.#sent || !(isPublished || sent.has(channel))) return;
      // A failover causes this too, so it is reported only if it recurs on a new connection.
      const isDoubtful = this.#isLive && !isPublished;
      this.#isLive = false;
      this.#fail(isDoubtful ? undefined : error);
    } finally {
      if (this.#testing === subscriber) this.#testing = undefined;
      this.#testedAt = systemClock.now();
    }
  }

  /** Returns the number of subscribers, if it is known. */
  async #publish(channel: string, message: string): Promise<number | undefined> {
    const { connection, settings } = this;
    const { key, timeout } = settings;
    const published = connection.run(publishScript, [key], [channel, message], { timeout });
    if (!connection.driver.clustered) return (await published).reply;
    // The count covers only one node.
    await published.catch(() => connection.publish(channel, message, channel, timeout));
    return undefined;
  }

  #within(reply: Promise<unknown>, timeout: number, what: string): Promise<unknown> {
    return within(reply, timeout, `redis at ${this.connection.address}: ${what}`);
  }

  #succeed(): void {
    this.#isLive = true;
    this.#retries = 0;
    this.#onTested?.();
    if (this.#hasWarned) this.settings.warn(`redis at ${this.connection.address}: notifications arrive again.`);
    this.#hasWarned = false;
  }

  /** Reconnects after a delay. `cause` is `undefined` if a new connection is likely to work. */
  #fail(cause: unknown): void {
    if (this.#isClosed) return;
    if (cause !== undefined) this.#isLive = false;
    // Requests report an outage.
    if (cause !== undefined && !this.#hasWarned && this.connection.readiness.isReady()) {
      this.#hasWarned = true;
      this.settings.warn(
        `${toLockError(cause, this.connection.address).message.replace(/\.$/, '')}. Notifications do not arrive, so waiters poll, ` +
          'which is slower. For notifications, the server needs room for one more connection (maxclients), and the ' +
          'Redis user needs PUBLISH, SUBSCRIBE and the channels of the prefix.',
      );
    }
    const delay = this.#hasWarned ? backoff(this.#retries, REFUSED_BACKOFF) : reconnectDelay(this.#retries + 1);
    this.#retries += 1;
    this.#reopenTimer = systemClock.after(delay, () => this.#reopen());
    // Deferred, because the client may be emitting an event, and still use its socket.
    const subscriber = this.#subscriber;
    queueMicrotask(() => subscriber.destroy());
    this.onFailure?.(cause);
    this.#onTested?.();
  }

  #reopen(): void {
    if (this.#isDestroyed) return;
    const old = this.#isClosed ? undefined : this.#subscriber;
    this.#reopenTimer?.cancel();
    this.#reopenTimer = undefined;
    this.#unreadySince = undefined;
    this.#sent = new Map();
    this.#subscriber = this.#createSubscriber();
    old?.destroy();
    // Otherwise, the next subscription connects.
    if (this.#listeners.size > 0) this.#subscriber.start();
  }
}

/** Without notifications, the interval starts short and grows with `waited`, the ms without progress. */
export function pollIntervalOf(
  { pollInterval }: { readonly pollInterval: number },
  isLive: boolean,
  waited: number,
): number {
  return isLive ? pollInterval : Math.min(Math.max(waited / 4, MIN_POLL_MS), MAX_POLL_MS, pollInterval);
}
