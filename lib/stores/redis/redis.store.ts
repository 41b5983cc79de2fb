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
} from '../../core/contract/index.js';
import { inGroups } from '../../utils/in-chunks.js';
import { ClientStore } from '../redis-client/client.store.js';
import { isIoredisCluster, isNodeRedisCluster } from '../redis-client/redis.client.js';
import { isShared, LeaseHold, renewLeases } from '../shared/lease.hold.js';
import { RedisAcquisition } from './redis.acquisition.js';
import type { RedisSettings } from './redis.options.js';
import { RedisResources } from './redis.resources.js';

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
      this.opened.current?.clustered ??
      ('client' in source && (isIoredisCluster(source.client) || isNodeRedisCluster(source.client)));
    return clustered ? CLUSTER : ONE_NODE;
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    // Hot path: opened.use() would allocate two closures per lock.
    try {
      return new RedisAcquisition(this.opened.get(), request, this.settings.pollInterval).run();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  abandon(key: string, owner: string): Promise<void> {
    return this.opened.use(({ locks, wakeUps }) => {
      wakeUps.forget(owner);
      return locks.abandon(key, owner);
    });
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return this.opened.use(({ locks }) =>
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
    const { locks } = this.opened.get();
    const { reply: fence, start } = await locks.transfer(request);
    return fence === undefined ? undefined : new LeaseHold(key, owner, fence, leaseDeadline(start, ttl), locks);
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.opened.use(({ locks }) => locks.list(request));
  }
}
