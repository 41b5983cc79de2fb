/** The guarantees of a store, as returned by `LockService.guarantees()`. */
export interface StoreGuarantees {
  /** Whether the store itself verifies the owner token on renewal and release. The conformance suite requires it. */
  readonly ownership: boolean;
  /**
   * The scope in which fencing tokens increase: across all keys (`global`), or within each key (`per-key`). `none`
   * means that the store issues no tokens.
   */
  readonly fencing: 'global' | 'per-key' | 'none';
  /** Whether a granted lock survives a failover to another node. */
  readonly survivesFailover: boolean;
  /**
   * Whether waiting processes acquire the key in arrival order. No request overtakes them, even one that does not wait.
   */
  readonly fifo: boolean;
  /**
   * The scope of mutual exclusion: one thread, one process, the processes of one host, or every process that can reach
   * the store.
   */
  readonly reach: 'thread' | 'process' | 'host' | 'network';
  /**
   * How the lock of a crashed holder ends.
   *
   * - `lease`: when its `ttl` elapses.
   * - `session`: when the process has been silent for the session timeout. A session survives a reconnection.
   */
  readonly expiry: 'lease' | 'session';
  /** How a waiting process learns that the key is free. `push` also polls slowly, in case a notification is lost. */
  readonly wakeUp: 'push' | 'poll';
}

/**
 * The number of low bits of a fencing token that count local hand-offs. With a microsecond timestamp above them, a
 * token fits a signed 64-bit column until 2255.
 */
export const HAND_OFF_BITS = 10n;

/**
 * The mode in which a key is locked. A store lists the kinds that it supports in {@link LockStore.modes}.
 *
 * One rule covers all kinds: a request is granted if no earlier request is waiting, and the number of holders would not
 * exceed the `limit` of any of them. An exclusive lock is a single permit. Shared holders and permit holders exclude
 * each other, because one shared hold can represent many readers in a process.
 *
 * Each holder has a lease of its own. A store with several kinds needs a queue, or a busy one can starve the others.
 *
 * @experimental It can change in any release.
 */
export interface LockMode {
  readonly kind: 'exclusive' | 'shared' | 'permits';
  /**
   * The maximum number of concurrent holders, including this one: 1 for `exclusive`, `Infinity` for `shared`, or the
   * number of permits.
   */
  readonly limit: number;
}

export const EXCLUSIVE: LockMode = Object.freeze({ kind: 'exclusive', limit: 1 });
export const SHARED: LockMode = Object.freeze({ kind: 'shared', limit: Infinity });

/** Returns the mode that admits at most `limit` holders. A limit of 1 is exclusive, and `Infinity` is shared. */
export function modeOf(limit: number): LockMode {
  if (limit === 1) return EXCLUSIVE;
  return limit === Infinity ? SHARED : { kind: 'permits', limit };
}

/**
 * What the store knows about the holder of a contended key.
 *
 * @experimental It can change in any release.
 */
export interface HolderInfo {
  /** The owner token of an exclusive holder, if `inspect()` would report it. It saves the loser of a job that call. */
  readonly owner?: string | undefined;
  /** The label of the holding process: its `instance` option, or its host name and process id. */
  readonly label?: string;
  /** Milliseconds until the lease ends unless it is renewed. Absent where the store has no lease. */
  readonly remaining?: number;
}

/**
 * The status that a store reports while a request is waiting.
 *
 * @experimental It can change in any release.
 */
export type QueueStatus =
  | {
      readonly kind: 'contended';
      readonly holder?: HolderInfo | undefined;
      /** `false` if the request has been refused, but is not in the store's queue yet. */
      readonly queued?: boolean;
    }
  | { readonly kind: 'unreachable'; readonly cause: unknown };

/**
 * The argument of {@link LockStore.acquire}.
 *
 * @experimental It can change in any release.
 */
export interface AcquireRequest {
  /**
   * A non-empty, well-formed string. Keys must be compared exactly, code unit by code unit: they can be 10 kB long,
   * contain any character including NUL, and differ only in case, trailing spaces or Unicode form.
   */
  readonly key: string;
  /** The owner token: 32 random lower-case hexadecimal digits, unique to this acquisition and kept for its retries. */
  readonly owner: string;
  /** The label of the requesting process, which {@link LockStore.inspect} reports as the holder. */
  readonly label: string;
  /** The lock mode. Its kind is always one of {@link LockStore.modes}. */
  readonly mode: LockMode;
  /** The lease time in ms. */
  readonly ttl: number;
  /**
   * Whether to wait for the key. If `false`, the store makes exactly one attempt and creates no queue entry. If `true`,
   * it queues the request until it is granted or `signal` aborts; a store without a queue returns `acquired: false`,
   * and the engine polls.
   */
  readonly wait: boolean;
  /**
   * Aborts when no caller is waiting any longer. `acquire()` should then resolve or reject promptly, and drop what it
   * has not sent yet.
   */
  readonly signal: AbortSignal;
  /**
   * Reports the status during the wait, and must do so when the wait begins: a call with several keys then gives up
   * its later keys. The last status decides whether a timeout counts as contention or as an outage.
   *
   * Unless a status has just arrived, the engine inspects the key or polls again shortly before a wait ends. If the
   * store has been silent for 250 ms by the end, the call fails with `LockUnavailableError`.
   */
  onStatus(status: QueueStatus): void;
}

/**
 * A change of the owner of an exclusive lock.
 *
 * @experimental It can change in any release.
 */
export interface TransferRequest extends Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'ttl'> {
  /** The owner token that must hold the key now. */
  readonly from: string;
}

/**
 * The result of {@link LockStore.acquire}. If the outcome is unknown, the method rejects instead.
 *
 * @experimental It can change in any release.
 */
export type AcquireResult =
  | { readonly acquired: true; readonly hold: StoreHold }
  | {
      /**
       * Another owner holds the key. If the request had `wait: true`, the engine polls again with the same owner token.
       */
      readonly acquired: false;
      readonly holder?: HolderInfo | undefined;
      /**
       * The delay before the engine polls again, in ms (at least 1). Default: a backoff from 50 to 500 ms, ± 25%. The
       * engine polls sooner when this process releases the key or {@link HolderInfo.remaining} has elapsed, and once
       * more shortly before a wait times out.
       */
      readonly retryIn?: number | undefined;
    };

/**
 * A lock that the store has granted.
 *
 * @experimental It can change in any release.
 */
export interface StoreHold {
  /** The key of the request. */
  readonly key: string;
  /** The owner token of the request. */
  readonly owner: string;
  /**
   * The fencing token: above 0, below 2^53, and greater than every earlier token of this key, in any mode and however
   * that hold ended. `undefined` if the store issues none.
   */
  readonly fence: bigint | undefined;
  /**
   * The time until which the lock is certainly valid, on the monotonic clock: the start of the request that acquired or
   * last renewed it, plus the lease time, minus drift (see `leaseDeadline()`). The store advances it with each renewal
   * of the lease or the session. Read that start from `performance.now()` before the request is sent or queued.
   */
  readonly validUntil: number;
  /**
   * The error of the last renewal or keep-alive, until one succeeds. The engine reports it as the cause of an `unknown`
   * outcome and of an expiry. A store whose {@link LockStore.renew} rejects with the error can omit it.
   */
  readonly renewalError?: unknown;
  /** Set by the engine. The store calls it once if it detects a loss, such as an expired session. */
  onLost?: ((cause: unknown) => void) | undefined;
  /**
   * Releases the key if this owner still holds it, and returns whether it did. Rejects if the outcome is unknown; the
   * engine then calls {@link LockStore.abandon}.
   */
  release(): Promise<boolean>;
}

/**
 * The outcome of one renewal.
 *
 * @experimental It can change in any release.
 */
export type RenewOutcome =
  | 'renewed'
  /** The owner no longer holds the key. A renewal must never re-create it. */
  | 'lost'
  /** The store did not confirm the renewal. The engine retries until the lease expires. */
  | 'unknown';

/**
 * A request to renew one lease.
 *
 * @experimental It can change in any release.
 */
export interface RenewRequest {
  /** The hold that {@link LockStore.acquire} returned. */
  readonly hold: StoreHold;
  /** The lease time in ms, from now. */
  readonly ttl: number;
}

/**
 * One holder of a key, as reported by {@link LockStore.inspect}. Fields that the store does not know are omitted.
 *
 * @experimental It can change in any release.
 */
export interface StoreHolder {
  /** The holder's owner token. If it is omitted, `label` is required. */
  readonly owner?: string | undefined;
  /** The label of the holding process. */
  readonly label?: string | undefined;
  /** The time since the key was granted, in ms. */
  readonly age?: number | undefined;
  /** The time until the lease expires unless it is renewed, in ms. */
  readonly remaining?: number | undefined;
  /** The holder's fencing token. */
  readonly fence?: bigint | undefined;
}

/**
 * The state of a held key. The inherited fields describe its oldest holder.
 *
 * @experimental It can change in any release.
 */
export interface StoreInspection extends StoreHolder {
  /** The number of requests that are queued for the key. */
  readonly waiters?: number | undefined;
  /** All holders, oldest first, if the key is held in shared or permit mode. */
  readonly holders?: readonly StoreHolder[] | undefined;
  /** The smallest {@link LockMode.limit} of the holders. Default 1. */
  readonly limit?: number | undefined;
}

/** Returns the holders of an inspected key, in any mode. A free key has none. */
export function holdersOf(found: StoreInspection | undefined): readonly StoreHolder[] {
  return found === undefined ? [] : (found.holders ?? [found]);
}

/**
 * The argument of {@link LockStore.list}.
 *
 * @experimental It can change in any release.
 */
export interface ListRequest {
  /** A prefix that the listed keys must start with. Like `exclude`, it is a literal string, not a pattern. */
  readonly prefix: string;
  /** A non-empty prefix of keys that are not listed, and do not count towards the limit. */
  readonly exclude?: string | undefined;
  /** The maximum number of keys to return. */
  readonly limit: number;
}

/** Whether a listing includes a key, if that is held. */
export function isListed(key: string, { prefix, exclude }: ListRequest): boolean {
  return key.startsWith(prefix) && !(exclude !== undefined && key.startsWith(exclude));
}

/**
 * A held key and its state, as returned by {@link LockStore.list}.
 *
 * @experimental It can change in any release.
 */
export interface ListedKey extends StoreInspection {
  readonly key: string;
}

/**
 * Receives a failure that a store retries within `open()`. The start-up logs it at once, and fails with it if
 * `startupTimeout` has elapsed.
 *
 * With `tentative`, the store may yet open normally, as when one member of a cluster is down or the server is slow.
 * Such a failure only explains the error of a call that times out in the meantime.
 */
export type RetryListener = (cause: unknown, options?: { readonly tentative?: boolean }) => void;

/**
 * The interface that a lock backend implements.
 *
 * For each key, the engine runs at most one exclusive acquisition at a time; shared and permit acquisitions can be
 * concurrent. It renews leases in batches, and cleans up after requests with an unknown outcome. An expired lock counts
 * as absent in every method.
 *
 * A store must apply a timeout to each request, so that no method hangs on a dead server. It may throw any error, such
 * as `LockStoreError`: the engine reports it as the `cause` of a `LockUnavailableError`. An error with
 * `retryable: false`, such as a wrong password, ends a wait or the start-up immediately. A malformed result counts as
 * an outage.
 *
 * @experimental Its members are the API for store authors, and can change in any release. Passing a store of this
 *   package to the module is stable.
 */
export interface LockStore {
  /** The name of the backend, such as `redis` or `sqlite`. Used in messages. */
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  /**
   * The server and the namespace of the locks, such as `cache.internal:6379, database 0, prefix "shop"`. It is read
   * after `open()`, for the start-up log, and must not contain secrets. Two stores that do not share their locks should
   * differ in it.
   */
  readonly description?: string | undefined;
  /** The kinds of {@link LockMode} that the store supports. */
  readonly modes: readonly LockMode['kind'][];
  /**
   * The `ttl` of a lock that sets none, in ms. If a failover of the server can outlast 20 s, set it to twice that
   * failover's length. It is read for each call, so `open()` may change it.
   */
  readonly defaultTtl?: number | undefined;
  /**
   * The time for which the store may still hold its replies back, in ms, because it waits for a replica that it can do
   * without. A call whose `wait` ends before its reply gets that much more time, once.
   */
  readonly replyDelay?: number | undefined;
  /**
   * For a store whose locks end with a session: whether `minHold` and the claims of jobs are allowed, which can end
   * early.
   */
  readonly allowDataLoss?: boolean | undefined;
  /**
   * Whether ordinary restarts can erase a lease. Durable jobs are then refused, because they keep their progress in the
   * label of a lease that can last for years. They also need {@link transfer}, and an {@link inspect} that returns the
   * owner and 255 characters of the label.
   */
  readonly isVolatile?: boolean | undefined;
  /**
   * Checks the settings under which a crash of the server loses leases, if `open()` accepts some. It is called once, if
   * the store has a durable job. Returns the warnings to log.
   *
   * @throws LockOptionsError if the server has such a setting
   */
  checkDurability?(): Promise<readonly string[]>;
  /**
   * Whether a holder in another process hears of a forced release at once, through {@link onEviction}. Otherwise it
   * does at its next renewal, or when the engine inspects a key for which calls wait in the holder's process.
   */
  readonly notifiesHolders?: boolean | undefined;

  /** Warnings from `open()` about the state of the server, each with its fix. The module logs them at start-up. */
  readonly warnings?: readonly string[];

  /**
   * Set by the engine. The store calls it to report a problem found after `open()`, and again when the problem is
   * resolved.
   */
  onWarning?: ((warning: string) => void) | undefined;

  /**
   * Set by the engine. The store calls it when it hears that some process has released a key by force. The engine then
   * verifies its leases of that key, so a spurious call is harmless.
   */
  onEviction?: ((key: string) => void) | undefined;

  /**
   * Connects, checks the configuration and permissions, and creates any missing tables or other objects. The engine
   * calls it again after a failure. Must reject promptly if the store is closed in the meantime.
   */
  open(onRetry?: RetryListener): Promise<void>;

  /**
   * Acquires a key. A repeated call with the same owner must keep its position in the queue, and must find a grant
   * whose reply was lost: it succeeds with the same fencing token, and one release frees the key.
   *
   * The store may return a hold that was granted after `signal` aborted; the engine releases it. A rejection means that
   * the outcome is unknown. The engine then calls {@link abandon}, which must take effect after every request that this
   * call sent. It does not if the error has `unsent: true`, by which a store reports that this call sent nothing.
   */
  acquire(request: AcquireRequest): Promise<AcquireResult>;

  /**
   * Ensures that the owner neither holds the key nor is queued for it. Idempotent. Rejects if the outcome is unknown;
   * the engine then retries. It runs at most 32 of these calls at a time.
   */
  abandon(key: string, owner: string): Promise<void>;

  /**
   * Renews leases, and returns their outcomes in the same order. Stores that keep locks alive with a session omit this
   * method, and advance {@link StoreHold.validUntil} themselves.
   *
   * A renewal sets the expiry, so it can also shorten a lease. Only the outcome `renewed` updates `validUntil`. The
   * engine sends one renewal per hold at a time, and assumes that one without a reply can still arrive later.
   */
  renew?(requests: readonly RenewRequest[]): Promise<RenewOutcome[]>;

  /**
   * Gives an exclusive lock to a new owner, with a new lease and a new fencing token, ahead of any waiter. The
   * comparison of the owner and its replacement must be atomic, so that only one of two transfers from the same owner
   * succeeds. Absent where locks end with a session; `detach()` and `resume()` are then refused.
   *
   * Unless it succeeds, the engine calls {@link abandon} for the new owner.
   *
   * @returns the new owner's hold, or `undefined` if `from` has no live lease of the key
   */
  transfer?(request: TransferRequest): Promise<StoreHold | undefined>;

  /** Returns the holders of a key, or `undefined` if it is free. */
  inspect(key: string): Promise<StoreInspection | undefined>;

  /** Lists the keys that are currently held, in any order. Without this method, `LockService.list()` throws. */
  list?(request: ListRequest): Promise<ListedKey[]>;

  /**
   * Removes the holders of a key, and grants it to the next waiter. Returns whether it has removed any.
   *
   * @param owner the only holder to remove, as {@link inspect} has reported it. The comparison and the removal must be
   *   atomic, so that a late request cannot evict a successor.
   */
  forceRelease(key: string, owner?: string): Promise<boolean>;

  /**
   * Closes the connections that the store opened itself, but not clients that the application passed in. Leases remain
   * until they expire, and pending waits reject. Idempotent, and works without {@link open}.
   *
   * @param options with `keepHolds`, a session store should let sessions that hold a key expire instead of ending them.
   *   A store may ignore it.
   */
  close(options?: { readonly keepHolds?: boolean }): Promise<void>;

  /**
   * Returns a new, unopened store with the same configuration. It is called for each application after the first that
   * is given this object. Without it, applications share the object: each calls `open()`, and the last one to end calls
   * `close()`.
   */
  duplicate?(): LockStore;
}

/**
 * Returns the time until which a lease is certainly valid, on the same clock as `start`. As in the Redlock algorithm,
 * it subtracts 1% of the ttl for clock drift and 2 ms for timer resolution.
 *
 * @param start the time at which the request that acquired or renewed the lease was sent, not when its reply arrived
 * @param ttl the lease time in milliseconds
 * @see https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
 * @experimental It can change in any release.
 */
export function leaseDeadline(start: number, ttl: number): number {
  return start + ttl - (ttl * 0.01 + 2);
}
