import type { RetryListener } from './lock-store.js';

/**
 * The result of {@link RecordStore.acquire}.
 *
 * @experimental It can change in any release.
 */
export type RecordState =
  /**
   * No record existed, and the caller now holds the key. A store that can tell sets `isTakeover` if it has replaced the
   * expired lease of another run, which may have had its effect. Without that, the repeat of a crashed call emits no
   * `possibleDuplicate`.
   */
  | { readonly state: 'acquired'; readonly isTakeover?: boolean }
  /** Another run holds the key and has not completed. */
  | { readonly state: 'in-flight'; readonly fingerprint: string }
  /**
   * An earlier run has completed, and `response` is its stored result. That is `undefined` if the record has a form
   * that the store does not know.
   */
  | { readonly state: 'completed'; readonly fingerprint: string; readonly response: unknown };

/**
 * A subscription to the end of a key's run.
 *
 * @experimental It can change in any release.
 */
export interface RecordWatch {
  /**
   * Whether notifications are currently being delivered. If not, the caller polls frequently. Read before each
   * {@link RecordStore.acquire}.
   */
  readonly live: boolean;
  stop(): void;
}

/**
 * Stores idempotency records. A record is either the lease of a run in flight, or the result of a completed run. An
 * expired record counts as absent, even if it has not been deleted yet. Each method is one atomic operation, and
 * rejects if its outcome is unknown.
 *
 * Durations are whole milliseconds, from 1 ms to several weeks. Keys are arbitrary strings, compared exactly by code
 * unit.
 *
 * @experimental Its members are the API for store authors, and can change in any release. Passing a store of this
 *   package to the module is stable.
 */
export interface RecordStore {
  /** The backend's name, for messages. */
  readonly name: string;
  /** The server and the namespace of the records, for the start-up log. See `LockStore.description`. */
  readonly description?: string | undefined;
  /** The `lockTtl` of a call that sets none, in ms. See `LockStore.defaultTtl`. */
  readonly defaultTtl?: number | undefined;
  /** See `LockStore.replyDelay`. */
  readonly replyDelay?: number | undefined;
  /** Connects, and creates any missing tables or other objects. See `LockStore.open()`. */
  open(onRetry?: RetryListener): Promise<void>;
  /**
   * Acquires the key for `owner` for `lockTtl` ms, unless a record exists. Must be idempotent for one owner, who
   * retries if a reply is lost. If the owner gives up, {@link release} is called unless each error had `unsent: true`.
   *
   * @param signal aborts when the caller has gone. A request that has not been sent yet may then be dropped.
   */
  acquire(key: string, owner: string, fingerprint: string, lockTtl: number, signal?: AbortSignal): Promise<RecordState>;
  /**
   * Replaces the owner's unexpired lease with a result that is kept for `ttl` ms. Returns whether that lease existed.
   */
  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean>;
  /** Removes the owner's unexpired lease, so that another run can start. Returns whether that lease existed. */
  release(key: string, owner: string): Promise<boolean>;
  /** Sets the owner's unexpired lease to expire `lockTtl` ms from now. Returns whether that lease existed. */
  extend(key: string, owner: string, lockTtl: number): Promise<boolean>;
  /**
   * Returns the unexpired record of `key` as {@link acquire} would, but changes nothing. Only
   * `IdempotencyService.inspect()` and `forget()` need this method and the next, and throw `LockOptionsError` without
   * them. It also saves a request in the first call for a key that is not canonical.
   */
  inspect?(key: string): Promise<Exclude<RecordState, { readonly state: 'acquired' }> | undefined>;
  /**
   * Deletes an unexpired, completed record, and returns whether there was one. The check and the deletion must be
   * atomic, or a run that starts between them would lose its lease. A record of an unknown form is kept, because it may
   * be a lease.
   */
  forget?(key: string): Promise<boolean>;
  /**
   * Calls `notify` when a run of `key` ends in any process, provided that {@link acquire} found it in flight after this
   * subscription began. Notifications can be lost, and none is sent when a lease expires, so waiters still poll slowly.
   * Without this method, they poll frequently.
   */
  watch?(key: string, notify: () => void): RecordWatch;
  /**
   * Set by the module. Call it when notifications stop working although the server is reachable, and when they recover.
   */
  onWarning?: ((warning: string) => void) | undefined;
  close(): Promise<void>;
  /**
   * Returns a new, unopened store with the same configuration, for a further application. See `LockStore.duplicate()`.
   */
  duplicate?(): RecordStore;
}
