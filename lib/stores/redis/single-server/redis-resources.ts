import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import type { Opening } from '../../common/lifecycle.js';
import type { ClientResources } from '../client/client-store.js';
import type { Subscriptions } from '../client/redis-subscriptions.js';
import { RedisKeys } from './redis-keys.js';
import { RedisLink } from './redis-link.js';
import { RedisLocks } from './redis-locks.js';
import type { RedisSettings } from './redis-options.js';
import { NO_CHANNEL, queueArgument } from './redis-queue.js';
import { ReplicaConfirmations } from './redis-replicas.js';
import { lockBatch } from './redis-scripts.js';
import { warningsOf } from './redis-server-info.js';
import { RedisWakeUps } from './redis-wake-ups.js';

// A queue expires after this many poll intervals without a poll.
const QUEUE_TTL_IN_POLLS = 5;

const PROBE_TTL_MS = 5_000;

/** The resources that exist between a successful `open()` and `close()`. */
export class RedisResources implements ClientResources {
  readonly locks: RedisLocks;
  readonly wakeUps: RedisWakeUps;
  readonly subscriber: Subscriptions;
  warnings: readonly string[] = [];
  /** The queue settings of a waiter that is notified. */
  readonly #notified: string;

  private constructor(
    private readonly link: RedisLink,
    private readonly settings: RedisSettings,
    private readonly keys: RedisKeys,
  ) {
    const { connection, driver, subscriber } = link;
    this.subscriber = subscriber;
    const decline = (lock: string, owner: string): void => {
      const key = keys.keyOf(lock);
      // If this fails, the reservation expires.
      if (key !== undefined) this.locks.decline(key, owner).catch(() => undefined);
    };
    this.wakeUps = new RedisWakeUps(subscriber, decline, (cause) => connection.readiness.recordError(cause));
    const queueTtl = QUEUE_TTL_IN_POLLS * settings.pollInterval;
    const queue = { queueTtl, claimTtl: settings.claimTtl, clustered: driver.clustered, wake: keys.wake };
    this.#notified = queueArgument({ ...queue, channelId: this.wakeUps.channelId });
    const polling = queueArgument({ ...queue, channelId: NO_CHANNEL });
    const replicas = settings.waitReplicas && new ReplicaConfirmations(settings.waitReplicas, connection);
    this.locks = new RedisLocks(connection, keys, () => (subscriber.isLive ? this.#notified : polling), replicas);
  }

  get address(): string {
    return this.link.driver.address;
  }

  get clustered(): boolean {
    return this.link.driver.clustered;
  }

  /** Connects, probes the server and subscribes. Closes the connections if that fails. */
  static open(settings: RedisSettings, opening: Opening, warn: (warning: string) => void): Promise<RedisResources> {
    const names = new RedisKeys(settings.prefix, { clustered: false });
    const user = { batch: lockBatch, probeName: names.lock('probe'), warn };
    return RedisLink.open(settings, user, opening, async (link) => {
      await link.detectHashSlots((key) => names.lock(key));
      const resources = new RedisResources(link, settings, new RedisKeys(settings.prefix, link.driver));
      await resources.#probe();
      await resources.wakeUps.subscribe(resources.keys.wake);
      return resources;
    });
  }

  async #probe(): Promise<void> {
    const { keys, settings } = this;
    const { connection, driver } = this.link;
    const notifiedLocks = new RedisLocks(connection, keys, () => this.#notified);
    await probe(this.locks, notifiedLocks, (key) => this.link.requireSameDatabase(keys.lock(key)));
    // With `waitReplicas` the warning does not apply, because no replica confirms the locks of a demoted master.
    const warning = settings.waitReplicas ? undefined : driver.warning;
    const found = await warningsOf(connection, keys.lock('probe'), settings);
    this.warnings = warning === undefined ? found : [warning, ...found];
  }

  async close(reason: unknown): Promise<void> {
    this.wakeUps.close(reason);
    await this.link.close();
  }
}

/**
 * Runs a full lock cycle on a random key, so that a missing permission or a read-only replica is detected at start-up.
 * One owner acquires the lock. A second one queues, leaves, queues again, changes its entry to that of a
 * waiter that polls, and receives the lock.
 */
async function probe(
  locks: RedisLocks,
  notifiedLocks: RedisLocks,
  whileHeld: (key: string) => Promise<void>,
): Promise<void> {
  const label = `${hostname()}:${process.pid}`;
  const key = `probe:${randomBytes(16).toString('hex')}`;
  const holder = randomBytes(16).toString('hex');
  const waiter = randomBytes(16).toString('hex');
  await locks.acquire({ key, owner: holder, label, ttl: PROBE_TTL_MS, wait: false });
  await whileHeld(key);
  await locks.renew([{ key, owner: holder, ttl: PROBE_TTL_MS }]);
  await locks.acquire({ key, owner: waiter, label, ttl: PROBE_TTL_MS, wait: true });
  await locks.inspect(key);
  await locks.release(key, waiter);
  await notifiedLocks.acquire({ key, owner: waiter, label, ttl: PROBE_TTL_MS, wait: true });
  await locks.acquire({ key, owner: waiter, label, ttl: PROBE_TTL_MS, wait: true });
  await locks.release(key, holder);
  await locks.release(key, waiter);
}
