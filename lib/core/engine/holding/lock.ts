import type { StoreGuarantees } from '../../contract/index.js';
import type { Duration } from '../../options/duration.js';

/** An acquired lock. Disposing of it with `await using` releases it. */
export interface Lock extends AsyncDisposable {
  /** The locked key, or several keys, sorted and joined with `, `. */
  readonly key: string;
  /** The locked keys, sorted and without duplicates. Their UUIDs and ObjectIds are in lower case. */
  readonly keys: readonly string[];
  /** The name of the store in the module. */
  readonly store: string;
  /** The guarantees of that store. */
  readonly guarantees: StoreGuarantees;
  /**
   * A token that is greater than that of every earlier holder of the key, and fits a signed 64-bit column. See
   * `fencedRow()` and `fencedKey()`. With several keys, it is the greatest of theirs. A reentrant call that locks a
   * further key can raise it, so a fenced write after such a call needs a new read.
   *
   * @throws LockOptionsError if locking is disabled, if the store has no tokens, or if its tokens are per key and the
   * lock has several keys
   */
  readonly fencingToken: bigint;
  /**
   * A signal that aborts with `LockLostError` when the lock is lost, with `LockShutdownError` when it outlasts
   * `shutdownTimeout` during a shutdown, and under `abortOnDisconnect` when the client leaves. To recognize a loss,
   * test `isLockError(signal.reason, 'LOCK_LOST')`. The signal cannot fire while the event loop is blocked, so call
   * {@link throwIfLost} after long synchronous work.
   */
  readonly signal: AbortSignal;
  /** Whether the lock is still held. It is accurate even after the event loop was blocked. */
  readonly held: boolean;
  /**
   * Returns the time in ms for which the lock is valid without a renewal: 0 if it is no longer held, and `Infinity` if
   * locking is disabled.
   */
  remaining(): number;
  /**
   * Throws `LockLostError` if the lock was lost or released. It reads only the monotonic clock, which on most systems
   * stops while the machine is suspended.
   */
  throwIfLost(): void;
  /**
   * Extends the lease once, to at least `duration` from now (default: its `ttl`). Automatic renewal continues as
   * before. On a session store, it only extends the limit of `renew: false`.
   *
   * @returns the new {@link remaining}. It is less than `duration` if `maxHold` ends sooner, or if an unconfirmed
   * shorter renewal may still arrive, in which case the lease is renewed in the background for `duration`.
   * @throws LockLostError if the lock is no longer held
   * @throws LockUnavailableError if the store does not reply. The lock is still held for {@link remaining}.
   */
  extend(duration?: Duration): Promise<number>;
  /**
   * Releases the lock. Idempotent, and never rejects. The key stays locked while a reentrant call or a transaction
   * still has it.
   *
   * @returns `false` if the lock was already lost, or if the store did not reply, in which case the release is retried
   * in the background
   */
  release(): Promise<boolean>;
  /**
   * Gives up the lock without freeing its keys, and returns a URL-safe handle with which `locks.resume()` can take it
   * over once. The lock is no longer renewed, and neither `release()`, the end of the callback nor a shutdown frees it.
   *
   * @param ttl how long the keys stay taken. Default: the lock's `ttl`, or {@link remaining} if that is longer
   * @throws LockOptionsError for a shared, permit, reentered, leader or `minHold` lock, or a session store. The lock is
   * still held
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
  /** The fencing token, if any, as a decimal string, because JSON has no bigint. */
  readonly fencingToken: string | undefined;
}

/** A callback that runs under a lock. */
export type LockBody<T> = (lock: Lock) => T | Promise<T>;

export type HeldLock = Omit<Lock, 'held' | 'toJSON' | typeof Symbol.asyncDispose> & { checkHeld(): boolean };

const INSPECT = Symbol.for('nodejs.util.inspect.custom');

/** The application's view of a lock. It hides the store's client, whose credentials must not reach a log. */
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

export function tokenOf(lock: Lock): bigint | undefined {
  try {
    return lock.fencingToken;
  } catch {
    return undefined;
  }
}
