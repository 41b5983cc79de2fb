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
import { isShared, LeaseHold, renewLeases, SharedHold } from '../../common/lease-hold.js';
import { trackingUnsent } from '../../common/store-errors.js';
import { toAcquireResult, untilNextPoll, waitLoop, type Refusal } from '../../common/wait-loop.js';
import { ClientStore } from '../client/client-store.js';
import { isIoredisCluster, isNodeRedisCluster } from '../client/redis-client.js';
import { pollIntervalOf } from '../client/redis-subscriptions.js';
import type { RedisSettings } from './redis-options.js';
import { RedisResources } from './redis-resources.js';
import { isGranted } from './redis-scripts.js';

const ONE_NODE: StoreGuarantees = Object.freeze({
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
});

// A cluster has one fence counter per slot, so tokens of different keys are not comparable.
const CLUSTER: StoreGuarantees = Object.freeze({ ...ONE_NODE, fencing: 'per-key' });

// Keeps each call short, because a script blocks the server while it runs.
const RENEWALS_PER_SCRIPT = 100;

// Without notifications, a waiter must find its reservation before that expires.
const POLLS_PER_CLAIM = 4;

// Without notifications, the front of a moving queue polls most often, because the key is idle until it does.
const EXPECTED_TURN_MS = 40;

/** @see redisStore */
export class RedisStore extends ClientStore<RedisResources> implements LockStore {
  override readonly modes = ['exclusive', 'shared', 'permits'] as const;

  constructor(private readonly settings: RedisSettings) {
    super('redis', (opening, warn) => RedisResources.open(settings, opening, warn));
  }

  /** With a plain client, a cluster is detected only when the store opens. */
  get guarantees(): StoreGuarantees {
    const { source } = this.settings;
    const clustered =
      this.lifecycle.current?.clustered ??
      ('client' in source && (isIoredisCluster(source.client) || isNodeRedisCluster(source.client)));
    return clustered ? CLUSTER : ONE_NODE;
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const { locks, wakeUps, subscriber } = this.lifecycle.get();
    const { key, owner, ttl, mode, wait } = request;
    let position: { readonly ahead: number; readonly since: number } | undefined;
    const attempt = async (onSend: () => void): Promise<StoreHold | Refusal> => {
      // Read now, because it decides whether the queue entry names a channel.
      const { isLive } = subscriber;
      const { reply, start } = await locks.acquire(request, { caller: request, onSend });
      if (isGranted(reply)) {
        const validUntil = leaseDeadline(start, ttl);
        if (mode.limit > 1) return new SharedHold(key, owner, reply, validUntil, locks.shared);
        return new LeaseHold(key, owner, reply, validUntil, locks);
      }
      if (wait) subscriber.verify();
      const { holder, ahead } = reply;
      if (position?.ahead !== ahead) position = { ahead, since: start };
      let interval = pollIntervalOf(this.settings, isLive, Math.max(start - position.since, ahead * EXPECTED_TURN_MS));
      if (!isLive) interval = Math.min(interval, this.settings.claimTtl / POLLS_PER_CLAIM);
      return { holder, retryIn: untilNextPoll(interval, holder.remaining) };
    };
    // The waiter is registered before its first attempt, because a wake-up arrives on another connection and may
    // overtake the refusal.
    return trackingUnsent((onSend) =>
      wait ? waitLoop(request, wakeUps, () => attempt(onSend)) : attempt(onSend).then(toAcquireResult),
    );
  }

  abandon(key: string, owner: string): Promise<void> {
    return this.lifecycle.use(({ locks, wakeUps }) => {
      wakeUps.forget(owner);
      return locks.abandon(key, owner);
    });
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return this.lifecycle.use(({ locks }) =>
      inGroups(
        requests,
        (request) => (isShared(request) ? -1 : 1) * (1 + locks.groupOf(request.hold.key)),
        (group) =>
          renewLeases(group, RENEWALS_PER_SCRIPT, (leases) =>
            group.some(isShared) ? locks.renewShared(leases) : locks.renew(leases),
          ),
      ),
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
}
