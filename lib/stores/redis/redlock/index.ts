import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { readRedlockOptions, type RedlockStoreOptions } from './redlock-options.js';
import { RedlockStore } from './redlock-store.js';

export type { IoredisClient, NodeRedisClient, RedisClient } from '../client/redis-client.js';
export type { RedlockInstance } from './redlock-internals.js';
export type { RedlockStoreOptions } from './redlock-options.js';

/**
 * Creates a store that locks on a majority of 3, 5 or more independent Redis servers, using the Redlock algorithm.
 * Locking continues while a minority is unavailable, and a server that is down at start-up joins when it is back. A
 * single server is accepted with a warning, for a migration from the `redlock` package (see
 * {@link RedlockStoreOptions.redlock}).
 *
 * There are **no fencing tokens**. A server that loses its data must stay down for as long as the longest lease, or a
 * key can have two holders.
 *
 * @throws LockOptionsError if an option is missing, unknown or invalid, or `urls` or `clients` has an even number of
 * nodes
 */
export function redlockStore(options: RedlockStoreOptions): LockStore {
  return duplicable(() => new RedlockStore(readRedlockOptions(options)));
}
