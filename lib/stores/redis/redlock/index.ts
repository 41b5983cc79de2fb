import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { readRedlockOptions, type RedlockStoreOptions } from './redlock-options.js';
import { RedlockStore } from './redlock-store.js';

export type { IoredisClient, NodeRedisClient, RedisClient } from '../client/redis-client.js';
export type { RedlockInstance } from './redlock-internals.js';
export type { RedlockStoreOptions } from './redlock-options.js';

/**
 * Creates a store that locks on a majority of 3, 5 or more independent Redis servers, using the Redlock algorithm.
 *
 * Locking continues while a minority of the servers is unavailable. To share locks with code that still uses the
 * `redlock` package, pass its instance as {@link RedlockStoreOptions.redlock}.
 *
 * There are **no fencing tokens**, because the servers share no counter. A server that loses its data must stay down
 * for as long as the longest lease, or a key can have two holders. If that matters, use `redisStore` with a fenced
 * resource, or a consensus-based store.
 *
 * The start-up refuses a server that is listed twice, a replica that accepts writes, a node of a larger cluster, and
 * twemproxy. A single server is accepted with a warning, for a migration. One that is unreachable also causes a
 * warning, and joins when it is back, if it then passes the same checks.
 *
 * A server at `maxmemory` grants no new locks, but renews and releases existing ones. If a server is demoted, or its
 * connection is silently dropped, the store reconnects to its address. A promoted replica may lack locks, like a server
 * that has lost its data.
 *
 * After a renewal, the holder restores its lock on each server where the key is free. `forceRelease()` is not atomic
 * across the servers. If it misses one during such a restoration, the holder can keep the lock, so check the result
 * with `inspect()`.
 *
 * The guide "Hosted services" lists the permissions that the Redis user needs. Without
 * `+publish +subscribe +unsubscribe` and the channel pattern, the store warns once for each server, and waiters poll. A
 * process that keeps reacquiring a key can then starve the others.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: redlockStore({ urls: ['redis://a:6379', 'redis://b:6379', 'redis://c:6379'] }) })
 * ```
 * @throws LockOptionsError if an option is missing, unknown or invalid, or if `clients` or `urls` has an even number of
 *   nodes
 */
export function redlockStore(options: RedlockStoreOptions): LockStore {
  return duplicable(() => new RedlockStore(readRedlockOptions(options)));
}
