import { queueStore, type GuardingLockStore } from '../queue-store.js';
import { ZookeeperDialect, type ZookeeperClause } from './zookeeper-dialect.js';
import { readZookeeperOptions, type ZookeeperStoreOptions } from './zookeeper-options.js';

export type { ZookeeperAcl, ZookeeperClient } from './zookeeper-driver.js';
export type { GuardingLockStore } from '../queue-store.js';
export type { ZookeeperAuth, ZookeeperStoreOptions } from './zookeeper-options.js';
export type { ZookeeperClause } from './zookeeper-dialect.js';

/** The store that {@link zookeeperStore} returns. */
export type ZookeeperLockStore = GuardingLockStore<ZookeeperClause>;

/**
 * Creates a store that keeps locks in ZooKeeper. Waiters are served in arrival order. The fencing token is the zxid
 * that created the lock's node. If that node is deleted, the holder is notified at once.
 *
 * A crashed process keeps its locks for `sessionTimeout`, and `ttl` ends a lock only with `renew: false`.
 *
 * A process sends up to 64 acquisitions at a time, and queues the rest, mostly newest first. If one in flight fails,
 * the queued ones fail with it, unsent. Lock in the main thread: a worker thread that blocks while idle, as Piscina's
 * do, can delay the waiters behind it for 30 s.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function zookeeperStore(options: ZookeeperStoreOptions): ZookeeperLockStore {
  const settings = readZookeeperOptions(options);
  return queueStore(() => new ZookeeperDialect(settings), settings);
}
