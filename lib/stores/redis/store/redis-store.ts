import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import {
  leaseDeadline,
  type AcquireRequest,
  type AcquireResult,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type TransferRequest,
} from '../../../core/contract/index.js';
import { inGroups } from '../../../utils/in-chunks.js';
import { isShared, LeaseHold, renewLeases, SharedHold, type LeaseRequest } from '../../common/lease-hold.js';
import type { Opening } from '../../common/lifecycle.js';
import { asUnsent } from '../../common/store-errors.js';
import { untilNextPoll } from '../../common/wait-loop.js';
import { ClientStore, type ClientResources, type StoreListener } from '../client/client-store.js';
import { RENEWALS_PER_SCRIPT } from '../client/common-scripts.js';
import { pollIntervalOf, type Subscriptions } from '../client/redis-subscriptions.js';
import { PROBE_TTL_MS } from '../client/server-checks.js';
import { RedisKeys } from './redis-keys.js';
import { RedisLocks } from './redis-locks.js';
import type { RedisSettings } from './redis-options.js';
import { isGranted, lockBatch } from './redis-scripts.js';
import { RedisWakeUps } from './redis-wake-ups.js';
import { NO_CHANNEL, queueArgument } from './script-includes.js';
import { defaultTtlOf, isClustered, StoreConnections } from './store-connections.js';

const GUARANTEES: StoreGuarantees = Object.freeze({
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
});

// A cluster has one fence counter per slot, so tokens of different keys are not comparable.
const CLUSTER_GUARANTEES: StoreGuarantees = Object.freeze({ ...GUARANTEES, fencing: 'per-key' });

// Without notifications, a waiter must find its reservation before that expires.
const POLLS_PER_RESERVATION = 4;

// Without notifications, the front of the queue polls most often, because the key is idle until it does.
const EXPECTED_TURN_MS = 40;

const QUEUE_TTL_IN_POLLS = 5;

export class RedisStore extends ClientStore<RedisResources> implements LockStore {
  override readonly modes = ['exclusive', 'shared', 'permits'] as const;

  constructor(private readonly settings: RedisSettings) {
    super('redis', (opening, listener) => RedisResources.open(settings, opening, listener));
  }

  get guarantees(): StoreGuarantees {
    return isClustered(this.settings, this.lifecycle.current?.connections) ? CLUSTER_GUARANTEES : GUARANTEES;
  }

  get defaultTtl(): number | undefined {
    return defaultTtlOf(this.settings, this.lifecycle.current?.connections);
  }

  get replyDelay(): number | undefined {
    return this.lifecycle.current?.connections.replicas.replyDelay;
  }

  /** Avoids `waitLoop()` and `trackingUnsent()`, whose promises would slow down every free key. */
  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const { locks, wakeUps, subscriptions } = this.lifecycle.get();
    const { key, owner, ttl, mode, wait, signal } = request;
    // Before the first attempt, because a wake-up arrives on another connection and may overtake the refusal.
    const wakeSignal = wait ? wakeUps.add(request) : undefined;
    const progress = { isSent: false };
    const onSend = () => (progress.isSent = true);
    let position: { readonly ahead: number; readonly since: number } | undefined;
    try {
      for (;;) {
        // Read now, because it decides whether the queue entry names a channel.
        const { isLive } = subscriptions;
        const { reply, start } = await locks.acquire(request, { signal, onSend });
        if (isGranted(reply)) {
          wakeUps.forget(owner);
          const validUntil = leaseDeadline(start, ttl);
          const hold =
            mode.limit > 1
              ? new SharedHold(key, owner, reply, validUntil, locks.shared)
              : new LeaseHold(key, owner, reply, validUntil, locks);
          return { acquired: true, hold };
        }
        const { holder, ahead } = reply;
        if (wakeSignal === undefined) return { acquired: false, holder };

        subscriptions.verify();
        request.onStatus({ kind: 'contended', holder });
        if (position?.ahead !== ahead) position = { ahead, since: start };
        const interval = this.#pollInterval(isLive, Math.max(start - position.since, ahead * EXPECTED_TURN_MS));
        await wakeSignal.sleep(untilNextPoll(interval, holder.remaining), signal);
      }
    } catch (error) {
      if (wait) wakeUps.forgetOnAbort(request);
      throw progress.isSent ? error : asUnsent(error);
    }
  }

  checkDurability(): Promise<readonly string[]> {
    return this.lifecycle.use(({ connections }) => connections.checkDurability());
  }

  abandon(key: string, owner: string): Promise<void> {
    return this.lifecycle.use(({ locks, wakeUps }) => {
      wakeUps.forget(owner);
      return locks.abandon(key, owner);
    });
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return this.lifecycle.use(({ locks }) =>
      inGroups(requests, isShared, (ofMode) => {
        const send = (leases: readonly LeaseRequest[]) =>
          ofMode.some(isShared) ? locks.renewShared(leases) : locks.renew(leases);
        const slotOf = ({ hold }: RenewRequest) => locks.slotOf(hold.key);
        return inGroups(ofMode, slotOf, (ofSlot) => renewLeases(ofSlot, RENEWALS_PER_SCRIPT, send));
      }),
    );
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const { key, owner, ttl } = request;
    const { locks } = this.lifecycle.get();
    const { reply: fence, start } = await locks.transfer(request);
    return fence === undefined ? undefined : new LeaseHold(key, owner, fence, leaseDeadline(start, ttl), locks);
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.lifecycle.use(({ locks }) => locks.list(request));
  }

  #pollInterval(isNotified: boolean, expectedWait: number): number {
    const interval = pollIntervalOf(this.settings, isNotified, expectedWait);
    return isNotified ? interval : Math.min(interval, this.settings.reservationTtl / POLLS_PER_RESERVATION);
  }
}

class RedisResources implements ClientResources {
  readonly locks: RedisLocks;
  readonly wakeUps: RedisWakeUps;
  readonly subscriptions: Subscriptions;
  warnings: readonly string[] = [];
  /** The queue settings while notifications arrive. */
  readonly #notified: string;

  private constructor(
    readonly connections: StoreConnections,
    settings: RedisSettings,
    private readonly keys: RedisKeys,
  ) {
    const { requests, driver, subscriptions, replicas } = connections;
    this.subscriptions = subscriptions;
    const decline = (lock: string, owner: string): void => {
      const key = keys.keyOf(lock);
      // If this fails, the reservation expires.
      if (key !== undefined) this.locks.decline(key, owner).catch(() => undefined);
    };
    this.wakeUps = new RedisWakeUps(subscriptions, decline, (cause) => requests.readiness.recordError(cause));
    const queueTtl = QUEUE_TTL_IN_POLLS * settings.pollInterval;
    const queue = { queueTtl, reservationTtl: settings.reservationTtl, clustered: driver.clustered, wake: keys.wake };
    this.#notified = queueArgument({ ...queue, channelId: this.wakeUps.channelId });
    const polling = queueArgument({ ...queue, channelId: NO_CHANNEL });
    this.locks = new RedisLocks(requests, keys, () => (subscriptions.isLive ? this.#notified : polling), replicas);
  }

  get description(): string {
    return this.connections.description;
  }

  static open(settings: RedisSettings, opening: Opening, { warn, onEviction }: StoreListener): Promise<RedisResources> {
    const names = new RedisKeys(settings.prefix, { clustered: false });
    const profile = {
      keeps: 'locks',
      batch: lockBatch,
      keyStart: names.start,
      nameOf: (key: string) => names.lock(key),
      warn,
    } as const;
    return StoreConnections.open(settings, profile, opening, async (connections) => {
      await connections.detectHashSlots();
      const resources = new RedisResources(connections, settings, new RedisKeys(settings.prefix, connections.driver));
      await resources.#probe();
      await resources.wakeUps.subscribe(resources.keys.wake);
      resources.subscriptions.subscribe(resources.keys.evictions, { onMessage: onEviction });
      return resources;
    });
  }

  async #probe(): Promise<void> {
    const { keys, connections } = this;
    const notifiedLocks = new RedisLocks(connections.requests, keys, () => this.#notified);
    await probe(this.locks, notifiedLocks, (key) => connections.requireSameDatabase(keys.lock(key)));
    this.warnings = await connections.check();
  }

  announceEviction(key: string): Promise<void> {
    return this.subscriptions.publish(this.keys.evictions, key);
  }

  async close(reason: unknown): Promise<void> {
    this.wakeUps.close(reason);
    await this.connections.close();
  }
}

/**
 * Runs a full lock cycle, to find a missing permission or a replica at start-up. The waiter queues, leaves, queues
 * again, switches to polling, and receives the lock.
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
