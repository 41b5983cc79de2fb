import type { StoreGuarantees } from '../../contract/index.js';
import type { Duration } from '../../options/duration.js';

/** An acquired lock. Disposing of it with `await using` releases it. */
export interface Lock extends AsyncDisposable {
  /** The locked key. For a lock on several keys, all of them, sorted and joined with `, `. */
  readonly key: string;
  /** The locked keys, sorted and without duplicates. Their UUIDs and ObjectIds are in lower case. */
  readonly keys: readonly string[];
  /** The name of the store in the module. */
  readonly store: string;
  /** The guarantees of that store. */
  readonly guarantees: StoreGuarantees;
  /**
   * A token that is greater than that of every earlier holder of the key, and fits a signed 64-bit column. With several
   * keys, it is the greatest of their tokens. Record it on the resource when you read, and require it when you write:
   * see `fencedRow()` and `fencedKey()`. A reentrant call that locks a further key can raise it, so a fenced write
   * after such a call needs a new read.
   *
   * @throws LockOptionsError if the store issues no fencing tokens, if it issues them per key and the lock has several
   *   keys, or if locking is disabled
   */
  readonly fencingToken: bigint;
  /**
   * A signal that aborts with a `LockLostError` when the lock is lost, or with a `LockShutdownError` when it outlasts
   * `shutdownTimeout` during a shutdown. It cannot fire while the event loop is blocked, so call {@link throwIfLost}
   * after long synchronous work.
   *
   * With `abortOnDisconnect`, it also aborts when the client leaves. To recognize a lost lock, test
   * `isLockError(signal.reason, 'LOCK_LOST')`.
   */
  readonly signal: AbortSignal;
  /** Whether the lock is still held. It reads the clock, so it is accurate even after the event loop was blocked. */
  readonly held: boolean;
  /**
   * Returns the number of milliseconds for which the lock is guaranteed without a further renewal: 0 if it is no longer
   * held, and `Infinity` if locking is disabled.
   */
  remaining(): number;
  /**
   * Checks that the lock is still held, without a request to the store. It reads the monotonic clock, which on most
   * systems does not count the time for which the machine was suspended.
   *
   * @throws LockLostError if the lock was lost or released
   */
  throwIfLost(): void;
  /**
   * Extends the lease once, so that it lasts at least `duration` from now. Automatic renewal continues as before. A
   * lock that is bound to a session already lasts as long as that does, so only a limit set by `renew: false` is
   * extended.
   *
   * @param duration milliseconds, or a string such as `'30s'`. Default: the lock's `ttl`.
   * @returns the new value of {@link remaining}. It is less than `duration` if `maxHold` ends sooner, or if an
   *   unconfirmed request for a shorter lease may still reach the store. In the second case, the lease is renewed in
   *   the background for `duration`.
   * @throws LockLostError if the lock is no longer held
   * @throws LockUnavailableError if the store does not reply. The lock is still held for {@link remaining}.
   */
  extend(duration?: Duration): Promise<number>;
  /**
   * Releases the lock. Never rejects, and repeated calls return the same result. A key that reentrant calls share stays
   * locked until the last of them releases it, and one that was acquired in a transaction until that has ended.
   *
   * @returns `true` if the lock was held until now; `false` if it was already lost, or if the store did not reply, in
   *   which case the release is retried in the background
   */
  release(): Promise<boolean>;
  /**
   * Gives up the lock without freeing its keys, so that another process or request can continue with
   * `locks.resume(handle)`. From then on the lock is not renewed, and neither `release()`, the end of the callback nor
   * a shutdown frees it.
   *
   * @param ttl how long the keys stay taken unless they are resumed. Default: the lock's `ttl`, or {@link remaining} if
   *   that is longer
   * @returns an opaque, URL-safe handle that can be resumed once
   * @throws LockOptionsError for a shared, permit, reentered, leader or `minHold` lock, or a store whose locks end with
   *   a session. The lock is still held
   * @throws LockLostError if the lock is no longer held
   * @throws LockUnavailableError if the store does not reply. The lock is released in the background
   * @experimental It can change in any release.
   */
  detach(ttl?: Duration): Promise<string>;
  /** Returns the summary that `JSON.stringify(lock)` and `console.log(lock)` show. */
  toJSON(): LockJson;
}

/** A summary of a lock that is safe to log. */
export interface LockJson {
  readonly keys: readonly string[];
  readonly store: string;
  readonly held: boolean;
  /** The fencing token as a decimal string, because JSON has no bigint. `undefined` if the lock has none. */
  readonly fencingToken: string | undefined;
}

/** A callback that runs under a lock. */
export type LockBody<T> = (lock: Lock) => T | Promise<T>;

/** The internal object that a `LockHandle` delegates to. */
export type HeldLock = Omit<Lock, 'held' | 'toJSON' | typeof Symbol.asyncDispose> & { checkHeld(): boolean };

const INSPECT = Symbol.for('nodejs.util.inspect.custom');

/**
 * The {@link Lock} that application code receives. It hides the engine and the store's client, whose credentials must
 * not reach a log.
 */
export class LockHandle implements Lock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly store: string;
  readonly guarantees: StoreGuarantees;
  readonly #lock: HeldLock;

  constructor(lock: HeldLock) {
    this.#lock = lock;
    this.key = lock.key;
    this.keys = lock.keys;
    this.store = lock.store;
    this.guarantees = lock.guarantees;
  }

  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  get fencingToken(): bigint {
    return this.#lock.fencingToken;
  }

  get held(): boolean {
    // An expired lock ends here, so that `signal` agrees with the result and no late renewal can reverse it.
    return this.#lock.checkHeld();
  }

  remaining(): number {
    return this.#lock.remaining();
  }

  throwIfLost(): void {
    this.#lock.throwIfLost();
  }

  extend(duration?: Duration): Promise<number> {
    return this.#lock.extend(duration);
  }

  release(): Promise<boolean> {
    return this.#lock.release();
  }

  detach(ttl?: Duration): Promise<string> {
    return this.#lock.detach(ttl);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  toJSON(): LockJson {
    const { keys, store, held } = this;
    return { keys, store, held, fencingToken: tokenOf(this)?.toString() };
  }

  [INSPECT](): LockJson {
    return this.toJSON();
  }
}

/** Returns a lock's fencing token, or `undefined` if it has none. */
export function tokenOf(lock: Lock): bigint | undefined {
  try {
    return lock.fencingToken;
  } catch {
    return undefined;
  }
}
