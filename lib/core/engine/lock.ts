import type { StoreGuarantees } from '../contract/index.js';
import type { Duration } from '../options/duration.js';

/** A lock that is held. */
export interface Lock extends AsyncDisposable {
  /** The key; of several keys, all of them, sorted and joined by `, `. */
  readonly key: string;
  readonly keys: readonly string[];
  /** The name the store has in the module. */
  readonly store: string;
  readonly guarantees: StoreGuarantees;
  /**
   * A token that is larger than that of every earlier holder of the key, and fits a signed 64-bit column. With several keys, the largest of
   * their tokens. Stamp it on the resource when you read, and require it when you write: see `fencedRow()` and `fencedKey()`.
   *
   * @throws LockOptionsError when the store has no fencing tokens
   */
  readonly fencingToken: bigint;
  /** Aborts, with a `LockLostError` as its reason, when the lock is lost. It needs a turn of the event loop to do so. */
  readonly signal: AbortSignal;
  /** Whether the lock is still certain, by the clock of this moment. */
  readonly held: boolean;
  /** ms for which the lock is certain unless it is renewed; 0 once it is not. `Infinity` where it lives as long as a connection. */
  remaining(): number;
  /** @throws LockLostError when the lock is no longer held */
  throwIfLost(): void;
  /**
   * Makes the lease last at least `duration` from now, once; default: its ttl. Renewal goes on as before. A lock of a session or a
   * connection lasts as long as that; only what `renew: false` has limited is extended.
   *
   * @returns {@link remaining} afterwards. It is less than `duration` if `maxHold` ends sooner, or if an earlier request for a shorter lease got
   * no reply and may still reach the store. In the second case the lease is renewed in the background for `duration`
   * @throws LockLostError when the lock is no longer held
   * @throws LockUnavailableError when the store gave no answer; the lock is still held for {@link remaining}
   */
  extend(duration?: Duration): Promise<number>;
  /**
   * Releases the lock. Never rejects; a second call returns the same. A key that reentrant calls share stays locked until the last of them releases it.
   *
   * @returns `false` when the lock had been lost, or the store did not answer: it is then released in the background
   */
  release(): Promise<boolean>;
  /**
   * Gives up the lock without freeing its keys, so that another process or request can continue with `locks.resume(handle)`. From then on
   * the lock is not renewed, and neither `release()`, the end of the callback nor a shutdown frees it.
   *
   * @param ttl how long the keys stay taken unless they are resumed. Default: the lock's `ttl`, or {@link remaining} if that is longer
   * @returns an opaque, URL-safe handle that can be resumed once
   * @throws LockOptionsError for a shared, permit, reentered, leader or `minHold` lock, or a store whose locks end with a session or a
   * connection. The lock is still held
   * @throws LockLostError if the lock is no longer held
   * @throws LockUnavailableError if the store does not reply. The lock is released in the background
   */
  detach(ttl?: Duration): Promise<string>;
  /** What `JSON.stringify(lock)` and `console.log(lock)` show. */
  toJSON(): LockJson;
}

/** What a log shows of a lock. */
export interface LockJson {
  readonly keys: readonly string[];
  readonly store: string;
  readonly held: boolean;
  /** As text: JSON has no such numbers. Absent where there is none. */
  readonly fencingToken: string | undefined;
}

/** A callback that runs under a lock. */
export type LockBody<T> = (lock: Lock) => T | Promise<T>;

/** The lock behind a handle. */
export type HeldLock = Omit<Lock, 'toJSON' | typeof Symbol.asyncDispose>;
