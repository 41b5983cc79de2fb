import type { GuardingLockStore } from '../shared/queue/guarded.lock.js';
import { QueueStore } from '../shared/queue/queue.store.js';
import { EtcdDialect, type EtcdClause } from './etcd.dialect.js';
import { readEtcdOptions, type EtcdStoreOptions } from './etcd.options.js';

export type {
  EtcdCall,
  EtcdCallOptions,
  EtcdClient,
  EtcdHeader,
  EtcdKeepAliveReply,
  EtcdKeyValue,
  EtcdStream,
  EtcdTimeToLiveReply,
  EtcdTxnReply,
  EtcdWatchReply,
} from './etcd.client.js';
export type { ForEachKey, GuardedLock, GuardingLockStore } from '../shared/queue/guarded.lock.js';
export type { EtcdCredentials, EtcdStoreOptions } from './etcd.options.js';
export type { EtcdClause } from './etcd.dialect.js';

export type EtcdLockStore = GuardingLockStore<EtcdClause>;

/**
 * Locks in etcd 3.4 or later.
 *
 * A lock is an entry in the queue of its key, under a lease that all locks of the same `ttl` share and that is kept alive for as long
 * as this process lives. Taking a free lock is one transaction, releasing it another. Each waiting process watches the entry
 * before its own, so that they are served in the order in which they came and a release wakes one of them.
 *
 * A lock that the majority has agreed on survives the loss of any minority. The fencing token is the revision in which the entry
 * was made; {@link GuardingLockStore.guardTxn} has etcd itself refuse what a stale holder writes.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: etcdStore({ hosts: ['http://etcd-1:2379', 'http://etcd-2:2379', 'http://etcd-3:2379'] }) })
 * ```
 * @throws LockOptionsError when an option is missing, unknown or out of its range
 */
export function etcdStore(options: EtcdStoreOptions): EtcdLockStore {
  const settings = readEtcdOptions(options);
  return new QueueStore(new EtcdDialect(settings), settings);
}
