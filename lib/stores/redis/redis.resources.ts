import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { systemClock } from '../../core/contract/index.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import type { ClientResources } from '../redis-client/client.store.js';
import type { Subscriptions } from '../redis-client/redis.subscriptions.js';
import type { Opening } from '../shared/opened.js';
import { RedisKeys } from './redis.keys.js';
import { RedisLink } from './redis.link.js';
import { RedisLocks } from './redis.locks.js';
import type { RedisSettings } from './redis.options.js';
import { queueArgument } from './redis.queue.js';
import { ReplicaConfirmations } from './redis.replicas.js';
import { lockBatch } from './redis.scripts.js';
import { RedisWakeUps } from './redis.wake-ups.js';
import { requireVersion, warningsOf } from './redis.server-info.js';

// A queue expires after this many poll intervals without a poll.
const QUEUE_TTL_IN_POLLS = 5;

const PROBE_TTL_MS = 5_000;
// How long the start-up probe waits for its wake-up. A missing message is not an error, because waiters also poll.
const PROBE_WAKE_UP_TIMEOUT_MS = 250;

/** The resources that exist between a successful `open()` and `close()`. */
export class RedisResources implements ClientResources {
  readonly locks: RedisLocks;
  readonly wakeUps: RedisWakeUps;
  readonly subscriber: Subscriptions;
  warnings: readonly string[] = [];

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
    const { channelId } = this.wakeUps;
    const queueTtl = QUEUE_TTL_IN_POLLS * settings.pollInterval;
    const queue = { channelId, queueTtl, claimTtl: settings.claimTtl, counted: !driver.clustered, wake: keys.wake };
    const replicas = settings.waitReplicas && new ReplicaConfirmations(settings.waitReplicas, connection);
    this.locks = new RedisLocks(connection, keys, queueArgument(queue), replicas);
  }

  get address(): string {
    return this.link.driver.address;
  }

  get clustered(): boolean {
    return this.link.driver.clustered;
  }

  /** Connects, subscribes and probes the server. Closes the connections if any step fails. */
  static open(settings: RedisSettings, opening: Opening, warn: (warning: string) => void): Promise<RedisResources> {
    const deadline = systemClock.now() + settings.connectTimeout;
    return RedisLink.open(settings, lockBatch, opening, async (link) => {
      const names = new RedisKeys(settings.prefix, { clustered: false });
      await link.detectHashSlots((key) => names.lock(key));
      await requireVersion(link.connection, names.lock('probe'));
      const resources = new RedisResources(link, settings, new RedisKeys(settings.prefix, link.driver));
      await resources.#probe(Math.max(1, deadline - systemClock.now()));
      resources.subscriber.report(warn);
      return resources;
    });
  }

  async #probe(remaining: number): Promise<void> {
    const { keys, settings } = this;
    const { connection, driver } = this.link;
    await this.wakeUps.subscribe(keys.wake, remaining);
    await probe(this.locks, this.wakeUps, (key) => this.link.requireSameDatabase(keys.lock(key)));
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
 * One owner acquires the lock; a second one queues and receives it.
 */
async function probe(
  locks: RedisLocks,
  wakeUps: RedisWakeUps,
  whileHeld: (key: string) => Promise<void>,
): Promise<void> {
  const label = `${hostname()}:${process.pid}`;
  const key = `probe:${randomBytes(16).toString('hex')}`;
  const holder = randomBytes(16).toString('hex');
  const waiter = randomBytes(16).toString('hex');
  await locks.acquire({ key, owner: holder, label, ttl: PROBE_TTL_MS, wait: false });
  await whileHeld(key);
  await locks.renew([{ key, owner: holder, ttl: PROBE_TTL_MS }]);
  const wakeSignal = new WakeSignal();
  const waiting = { owner: waiter, onStatus: () => undefined };
  wakeUps.add(waiting, wakeSignal);
  await locks.acquire({ key, owner: waiter, label, ttl: PROBE_TTL_MS, wait: true });
  await locks.inspect(key);
  await locks.release(key, holder);
  await wakeSignal.sleep(PROBE_WAKE_UP_TIMEOUT_MS);
  wakeUps.forget(waiter);
  await locks.release(key, waiter);
}
