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
 * Creates a store that keeps locks in etcd. Waiters are served in arrival order. The fencing token is the entry's
 * create revision. `forceRelease()` notifies the holder, but one whose entry you delete manually finds out only at its
 * next renewal.
 *
 * The process keeps its leases alive, so `lock.extend()` is useful only with `renew: false`.
 *
 * A process sends up to 64 acquisitions at a time, and queues the rest, mostly newest first. If one in flight fails,
 * the queued ones fail with it, unsent. Lock in the main thread: a worker thread that blocks while idle, as Piscina's
 * do, can delay the waiters behind it for 30 s.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function etcdStore(options: EtcdStoreOptions): EtcdLockStore {
  const settings = readEtcdOptions(options);
  return queueStore(() => new EtcdDialect(settings), settings);
}
