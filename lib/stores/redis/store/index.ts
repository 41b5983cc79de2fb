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
 * Creates a store that keeps locks in Redis or Valkey: a single node, Sentinel, or Cluster.
 *
 * Acquiring a free lock takes one round trip, and releasing it takes another. Outside a cluster, up to 32 concurrent
 * calls share a request. Waiters queue on the server, with one entry for each process, or up to eight for shared locks
 * and permits. A release reserves the lock for the first waiter and wakes it through pub/sub, so waiters are served in
 * arrival order. If the server refuses pub/sub, or has no room for that connection, the store warns once, and waiters
 * poll.
 *
 * A lock may be granted twice around a failover. The store makes that rare by waiting for a replica (see
 * {@link RedisStoreOptions.waitReplicas}); where it matters, have the resource check the fencing token. Tokens increase
 * across all keys of a prefix, or in a cluster across the keys of a hash slot. They follow the server's clock, and so
 * keep increasing after a loss of data, unless that clock has been set back.
 *
 * The store refuses a server that evicts keys, such as a cache, unless `allowDataLoss` is set. In a cluster, it checks
 * every primary.
 *
 * When its server has become a replica, the store reconnects and repeats the request, so even a call with `wait: 0`
 * succeeds. With `waitReplicas: { count }`, it repeats it only within the call's `wait`. A replica that accepts writes
 * is noticed within a second. After a failover, a waiting process keeps its place in the queue if it has reconnected
 * when its turn comes.
 *
 * The store sends a keep-alive after 10 idle seconds. It replaces a connection that the network has silently dropped,
 * and has a third connection meanwhile.
 *
 * The guide "Hosted services" lists the permissions that the Redis user needs. Some of them are optional:
 *
 * - `+hgetall +hset +hdel +lpush` serve shared locks and permits. If one process uses those, all that lock the same
 *   keys need these entries.
 * - `+scan` serves `list()` and the inspector.
 * - `+publish +subscribe` and the channel pattern serve notifications. Grant all or none of them, and the same to every
 *   process. If one lacks them, the others notice its releases only at their next poll.
 * - `+ping` checks a connection after a timeout, and `+wait` waits for a replica.
 * - `+info` serves the detection of replicas, and the checks for data loss. Without it, set `allowDataLoss`.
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
