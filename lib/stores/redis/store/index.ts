import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { readRedisOptions, type RedisStoreOptions } from './redis-options.js';
import { RedisStore } from './redis-store.js';

export type {
  IoredisClient,
  IoredisCluster,
  NodeRedisClient,
  NodeRedisGroup,
  RedisClient,
  RedisGroup,
} from '../client/redis-client.js';
export type { RedisStoreOptions } from './redis-options.js';
export { redisRecords, type RedisRecordsOptions } from './redis-records.js';

/**
 * Creates a store that keeps locks in Redis (6.0 or later) or Valkey: a single node, Sentinel, or Cluster.
 *
 * Acquiring a free lock takes one round trip, and releasing it takes another. Waiters queue on the server. A release
 * reserves the lock for the first waiter and wakes it through pub/sub, so waiters are served in arrival order.
 * If the server refuses pub/sub, the store warns once, and waiters poll.
 *
 * A lock may be granted twice around a failover. The store makes that rare by waiting for a replica (see {@link
 * RedisStoreOptions.waitReplicas}); where it matters, have the resource check the fencing token. Tokens increase across
 * all keys of a prefix, or in a cluster across the keys of a hash slot. The store refuses a server that evicts keys,
 * such as a cache, unless `allowDataLoss` is set.
 *
 * The guide "Hosted services" lists the permissions that the Redis user needs.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: redisStore({ url: 'redis://localhost:6379' }) })
 * ```
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function redisStore(options: RedisStoreOptions): LockStore {
  return duplicable(() => new RedisStore(readRedisOptions(options)));
}
