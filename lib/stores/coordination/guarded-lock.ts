import type { LockStore } from '../../core/contract/index.js';

/** The part of a lock that `guardTxn()` reads. The lock that a callback receives satisfies it. */
export interface GuardedLock {
  readonly keys: readonly string[];
  readonly fencingToken: bigint;
  throwIfLost(): void;
}

/** A non-empty array with one item for each key of a lock. */
export type ForEachKey<T> = readonly [T, ...T[]];

/** A store whose server can itself reject the writes of a stale holder. */
export interface GuardingLockStore<Clause> extends LockStore {
  /**
   * Returns the conditions that make a transaction on the store's server succeed only while the lock is held. A client
   * that has lost the lock then changes nothing, even if it has not noticed the loss.
   *
   * @param lock a lock of this store, as the callback receives it
   * @returns one clause for each of the lock's keys
   * @throws LockLostError if the lock is known to be lost
   * @throws LockOptionsError if `lock` is not a lock of this store
   */
  guardTxn(lock: GuardedLock): ForEachKey<Clause>;
}
