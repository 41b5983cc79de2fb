import { queueStore, type GuardingLockStore } from '../queue-store.js';
import { EtcdDialect, type EtcdClause } from './etcd-dialect.js';
import { readEtcdOptions, type EtcdStoreOptions } from './etcd-options.js';

export type { EtcdClient } from './etcd-driver.js';
export type { GuardingLockStore } from '../queue-store.js';
export type { EtcdCredentials, EtcdStoreOptions } from './etcd-options.js';
export type { EtcdClause } from './etcd-dialect.js';

/** The store that {@link etcdStore} returns. */
export type EtcdLockStore = GuardingLockStore<EtcdClause>;

/**
 * Creates a store that keeps locks in etcd.
 *
 * A lock is an entry in the queue of its key. Locks with the same `ttl` share a lease, which is kept alive while the
 * process runs. Acquiring a free lock takes one transaction, and releasing it takes one request. Each waiter watches
 * the entry ahead of its own, so waiters are served in arrival order and a release wakes only the next one.
 *
 * A granted lock survives the loss of any minority of members. The fencing token is the entry's create revision. {@link
 * GuardingLockStore.guardTxn} makes etcd itself reject the writes of a stale holder.
 *
 * The start-up checks the version of only one member, so upgrade all of them. Besides an old version, `allowDataLoss`
 * allows `minHold` and `@OnOneInstance()`, although a lock or a claim ends early if its process stops.
 *
 * Use one `ttl` for a key. If a waiting call times out, the next call of its process takes over its entry, and with it
 * a `ttl` that can be shorter than its own. A hand-off passes that `ttl` on to further calls. `lock.extend()` is useful
 * only with `renew: false`.
 *
 * If an entry is removed, the next process acquires the key at once. `forceRelease()` notifies the holder. After a
 * manual removal, the holder finds out only at its next renewal. An entry that the store does not understand, such as
 * one from a later version of this package, counts as exclusive.
 *
 * A process sends up to 64 acquisitions at a time. Further calls queue in the process, mostly newest first, and are
 * dropped unsent when their `wait` ends or a request in flight fails.
 *
 * Lock in the main thread. A worker thread that blocks while idle, as Piscina's do, can keep its place in a queue for
 * 30 s, and delay the waiters behind it.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: etcdStore({ hosts: ['http://etcd-1:2379', 'http://etcd-2:2379', 'http://etcd-3:2379'] }) })
 * ```
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function etcdStore(options: EtcdStoreOptions): EtcdLockStore {
  const settings = readEtcdOptions(options);
  return queueStore(() => new EtcdDialect(settings), settings);
}
