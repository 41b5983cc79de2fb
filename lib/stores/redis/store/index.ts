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
 * Creates a store that keeps locks in Redis or Valkey: a single node, Sentinel, or Cluster. Waiters queue on the
 * server, and are served in arrival order.
 *
 * A failover can grant a lock twice. The store makes that rare by waiting for a replica (see
 * {@link RedisStoreOptions.waitReplicas}); where it matters, have the resource check the fencing token. A server that
 * evicts keys, such as a cache, is refused unless `allowDataLoss` is set.
 *
 * In the user's ACL, only `list()` needs `+scan`, and only keys with shared locks or permits need `+hgetall +hset +hdel
 * +lpush`. Grant pub/sub to every process: if one lacks it, the others notice its releases only when they poll.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function redisStore(options: RedisStoreOptions): LockStore {
  return duplicable(() => new RedisStore(readRedisOptions(options)));
}
