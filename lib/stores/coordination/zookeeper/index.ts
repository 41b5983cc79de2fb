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
 * Creates a store that keeps locks in ZooKeeper 3.5 or later.
 *
 * A lock is an ephemeral sequential node in the queue of its key. All locks of a process share one session, which is
 * kept alive while the process runs. `ttl` has no effect: a crashed process keeps its locks for `sessionTimeout`. Each
 * waiter watches the node ahead of its own, so waiters are served in arrival order and a release wakes only the next
 * one.
 *
 * A granted lock survives the loss of any minority of servers. The fencing token is the zxid that created the node.
 * {@link GuardingLockStore.guardTxn} makes ZooKeeper itself reject the writes of a stale holder.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: zookeeperStore({ connectionString: 'zk1:2181,zk2:2181,zk3:2181' }) })
 * ```
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function zookeeperStore(options: ZookeeperStoreOptions): ZookeeperLockStore {
  const settings = readZookeeperOptions(options);
  return queueStore(() => new ZookeeperDialect(settings), settings);
}
