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
 * Creates a store that keeps locks in ZooKeeper. Its client, `node-zookeeper-client`, was last released in 2022.
 *
 * A lock is an ephemeral sequential node in the queue of its key. All locks of a process share one session, which is
 * kept alive while the process runs. A crashed process keeps its locks for `sessionTimeout`, and `ttl` ends a lock only
 * with `renew: false`. Each waiter watches the node ahead of its own, so waiters are served in arrival order and a
 * release wakes only the next one.
 *
 * A granted lock survives the loss of any minority of servers. The fencing token is the zxid that created the node.
 * {@link GuardingLockStore.guardTxn} makes ZooKeeper itself reject the writes of a stale holder.
 *
 * If a node is removed, manually or by `forceRelease()`, its holder is notified at once. A node that the store does not
 * understand, such as one from a later version of this package, counts as exclusive.
 *
 * A process sends up to 64 acquisitions at a time. Further calls queue in the process, mostly newest first, and are
 * dropped unsent when their `wait` ends or a request in flight fails.
 *
 * After 2,147,000,000 entries, a key's sequence counter has to start again, which needs an empty queue. New calls then
 * poll, in no particular order, until the current holders and waiters have left. Processes with version 0.1.0 of this
 * package do not wait for that, and can delay the others. Fencing tokens keep increasing.
 *
 * Lock in the main thread. A worker thread that blocks while idle, as Piscina's do, can keep its place in a queue for
 * 30 s, and delay the waiters behind it.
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
