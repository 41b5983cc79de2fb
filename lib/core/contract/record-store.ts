import type { RetryListener } from './lock-store.js';

/**
 * The result of {@link RecordStore.acquire}.
 *
 * @experimental It can change in any release.
 */
export type RecordState =
  /**
   * The caller now holds the key. Set `isTakeover`, if known, when it has replaced the expired lease of another run, so
   * that the call emits `possibleDuplicate`.
   */
  | { readonly state: 'acquired'; readonly isTakeover?: boolean }
  /** Another run holds the key and has not completed. */
  | { readonly state: 'in-flight'; readonly fingerprint: string }
  /** An earlier run has completed. `response` is its result, or `undefined` if the record has an unknown form. */
  | { readonly state: 'completed'; readonly fingerprint: string; readonly response: unknown };

/**
 * A subscription to the end of a key's run.
 *
 * @experimental It can change in any release.
 */
export interface RecordWatch {
  /** Whether notifications are being delivered. If not, the caller polls frequently. Read before each `acquire()`. */
  readonly live: boolean;
  stop(): void;
}

/**
 * Stores idempotency records: the lease of a run in flight, or the result of a completed run. An expired record counts
 * as absent, even if it has not been deleted yet. Each method is atomic, and rejects if its outcome is unknown.
 *
 * Durations are whole milliseconds, from 1 ms to several weeks. Keys are arbitrary strings, compared exactly by code
 * unit.
 *
 * @experimental Its members are the API for store authors, and can change in any release. Passing a store of this
 * package to the module is stable.
 */
export interface RecordStore {
  /** The backend's name, for messages. */
  readonly name: string;
  /** The server and the namespace. See `LockStore.description`. */
  readonly description?: string | undefined;
  /** The default `lockTtl`, in ms. See `LockStore.defaultTtl`. */
  readonly defaultTtl?: number | undefined;
  /** See `LockStore.replyDelay`. */
  readonly replyDelay?: number | undefined;
  /** Connects and prepares the store. See `LockStore.open()`. */
  open(onRetry?: RetryListener): Promise<void>;
  /**
   * Acquires the key for `lockTtl` ms, unless a record exists. Must be idempotent for one owner, who retries if a reply
   * is lost. If the owner gives up, {@link release} is called unless each error had `unsent: true`.
   *
   * @param signal aborts when the caller has gone. An unsent request may then be dropped.
   */
  acquire(key: string, owner: string, fingerprint: string, lockTtl: number, signal?: AbortSignal): Promise<RecordState>;
  /** Replaces the owner's unexpired lease with a result that lasts `ttl` ms. Returns whether that lease existed. */
  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean>;
  /** Removes the owner's unexpired lease. Returns whether it existed. */
  release(key: string, owner: string): Promise<boolean>;
  /** Sets the owner's unexpired lease to expire `lockTtl` ms from now. Returns whether that lease existed. */
  extend(key: string, owner: string, lockTtl: number): Promise<boolean>;
  /**
   * Returns a record as {@link acquire} would, but changes nothing. `IdempotencyService.inspect()` and `forget()` need
   * this method and the next. It also saves a request in the first call for a key that is not canonical.
   */
  inspect?(key: string): Promise<Exclude<RecordState, { readonly state: 'acquired' }> | undefined>;
  /**
   * Deletes an unexpired, completed record, and returns whether there was one. Check and delete atomically, or a run
   * that starts in between would lose its lease. Keep a record of an unknown form, which may be a lease.
   */
  forget?(key: string): Promise<boolean>;
  /**
   * Calls `notify` when a run of `key` ends in any process, if {@link acquire} has found it in flight since this call.
   * Waiters still poll slowly, for lost notifications and expired leases. Without this method, they poll frequently.
   */
  watch?(key: string, notify: () => void): RecordWatch;
  /** Set by the module. Call it when notifications fail although the server is reachable, and when they recover. */
  onWarning?: ((warning: string) => void) | undefined;
  close(): Promise<void>;
  /** Returns a new, unopened store with the same configuration. See `LockStore.duplicate()`. */
  duplicate?(): RecordStore;
}
