import type { LockStore } from '../../../core/contract/index.js';

/** A lock, as bodies are handed it. */
export interface GuardedLock {
  readonly keys: readonly string[];
  readonly fencingToken: bigint;
  throwIfLost(): void;
}

/** One for each key of a lock. */
export type ForEachKey<T> = readonly [T, ...T[]];

/** A store whose service itself refuses what a stale holder writes. */
export interface GuardingLockStore<Clause> extends LockStore {
  /**
   * What to add to a transaction of the service so that it is carried out only while the lock is held: a client that has lost it
   * meanwhile, knowingly or not, changes nothing.
   *
   * @param lock of this store, as the body receives it
   * @returns a clause for each of its keys
   * @throws LockLostError when it is known to be lost
   * @throws LockOptionsError when the lock is of another store, or no lock
   */
  guardTxn(lock: GuardedLock): ForEachKey<Clause>;
}
