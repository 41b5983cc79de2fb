/** The guarantees of a store, as returned by `LockService.guarantees()`. */
export interface StoreGuarantees {
  /** Whether the store verifies the owner token on renewal and release. The conformance suite requires it. */
  readonly ownership: boolean;
  /** The scope in which fencing tokens increase: across all keys, or within each key. */
  readonly fencing: 'global' | 'per-key' | 'none';
  /** Whether a granted lock survives a failover to another node. */
  readonly survivesFailover: boolean;
  /** Whether waiting processes acquire the key in arrival order. Not even a single attempt overtakes them. */
  readonly fifo: boolean;
  /** The scope of mutual exclusion. `network` is every process that can reach the store. */
  readonly reach: 'thread' | 'process' | 'host' | 'network';
  /** How the lock of a crashed holder ends: with its `ttl`, or with its session, which survives a reconnection. */
  readonly expiry: 'lease' | 'session';
  /** How a waiting process learns that the key is free. `push` also polls slowly, in case a notification is lost. */
  readonly wakeUp: 'push' | 'poll';
}

/**
 * The low bits of a fencing token count local hand-offs. With a microsecond timestamp above them, a token fits a signed
 * 64-bit column until 2255.
 */
export const HAND_OFF_BITS = 10n;

/**
 * The mode in which a key is locked.
 *
 * A request is granted if no earlier one is waiting, and the number of holders would not exceed the `limit` of any of
 * them. Shared holders and permit holders exclude each other, because one shared hold can represent many readers. Each
 * holder has its own lease. A store with several kinds needs a queue, or a busy kind can starve the others.
 *
 * @experimental It can change in any release.
 */
export interface LockMode {
  readonly kind: 'exclusive' | 'shared' | 'permits';
  /** The maximum number of concurrent holders: 1 for `exclusive`, `Infinity` for `shared`, or the number of permits. */
  readonly limit: number;
}

export const EXCLUSIVE: LockMode = Object.freeze({ kind: 'exclusive', limit: 1 });
export const SHARED: LockMode = Object.freeze({ kind: 'shared', limit: Infinity });

/** Returns the mode that admits at most `limit` holders. */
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
  /** The owner token of an exclusive holder. Without it, a job that loses its claim must call `inspect()`. */
  readonly owner?: string | undefined;
  /** The label of the holding process. */
  readonly label?: string;
  /** The time until the lease expires unless it is renewed, in ms. */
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
  /** The label of the requesting process, for {@link LockStore.inspect}. */
  readonly label: string;
  /** The lock mode, whose kind is one of {@link LockStore.modes}. */
  readonly mode: LockMode;
  /** The lease time in ms. */
  readonly ttl: number;
  /**
   * Whether to wait for the key. If `false`, the store makes one attempt and creates no queue entry. If `true`, it
   * queues the request until it is granted or `signal` aborts. A store without a queue returns `acquired: false`
   * instead, and the engine polls.
   */
  readonly wait: boolean;
  /** Aborts when no caller waits any more. `acquire()` should then settle promptly, and drop what it has not sent. */
  readonly signal: AbortSignal;
  /**
   * Reports the status during the wait. The store must call it when the wait begins, so that a call with several keys
   * gives up its later ones.
   *
   * The last status decides whether a timeout is contention or an outage. Unless one has just arrived, the engine
   * inspects or polls the key shortly before the timeout. If the store then stays silent for 250 ms, that counts as an
   * outage.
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
 * The result of {@link LockStore.acquire}.
 *
 * @experimental It can change in any release.
 */
export type AcquireResult =
  | { readonly acquired: true; readonly hold: StoreHold }
  | {
      /** Another owner holds the key. With `wait: true`, the engine polls again with the same owner token. */
      readonly acquired: false;
      readonly holder?: HolderInfo | undefined;
      /**
       * The delay before the next poll, in ms. The engine polls sooner after a local release, or when
       * {@link HolderInfo.remaining} has elapsed. Default: a backoff from 50 to 500 ms.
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
   * The time until which the lock is certainly valid: `leaseDeadline(start, ttl)`, with `start` read from
   * `performance.now()` before the request is sent or queued. The store advances it with each renewal of the lease or
   * the session.
   */
  readonly validUntil: number;
  /**
   * The error of the last renewal or keep-alive, until one succeeds, which the engine reports as a cause. Not needed if
   * {@link LockStore.renew} rejects with it.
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
 * One holder of a key. Fields that the store does not know are omitted.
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

export function holdersOf(found: StoreInspection | undefined): readonly StoreHolder[] {
  return found === undefined ? [] : (found.holders ?? [found]);
}

/**
 * The argument of {@link LockStore.list}.
 *
 * @experimental It can change in any release.
 */
export interface ListRequest {
  /** The prefix of the listed keys. Like `exclude`, it is literal, not a pattern. */
  readonly prefix: string;
  /** A non-empty prefix of keys that are not listed, and do not count towards the limit. */
  readonly exclude?: string | undefined;
  /** The maximum number of keys to return. */
  readonly limit: number;
}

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
 * Receives a failure that a store retries within `open()`. The start-up logs it, and fails with it after
 * `startupTimeout`. A `tentative` one, such as a slow server or one member that is down, only explains the error of a
 * call that times out meanwhile.
 */
export type RetryListener = (cause: unknown, options?: { readonly tentative?: boolean }) => void;

/**
 * The interface that a lock backend implements.
 *
 * For each key, the engine runs one exclusive acquisition at a time; other modes can be concurrent. An expired lock
 * counts as absent in every method.
 *
 * A store must apply a timeout to each request, so that no method hangs on a dead server. Any error or malformed result
 * counts as an outage. An error with `retryable: false`, such as a wrong password, ends a wait or the start-up
 * immediately.
 *
 * @experimental Its members are the API for store authors, and can change in any release. Passing a store of this
 * package to the module is stable.
 */
export interface LockStore {
  /** The name of the backend in messages, such as `redis`. */
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  /**
   * The server and the namespace, without secrets, such as `cache.internal:6379, database 0, prefix "shop"`. Read after
   * `open()`, for the log. Stores that do not share their locks should differ in it.
   */
  readonly description?: string | undefined;
  /** The kinds of {@link LockMode} that the store supports. */
  readonly modes: readonly LockMode['kind'][];
  /**
   * The default `ttl`, in ms. If a failover can outlast 20 s, set it to twice that failover's length. `open()` may
   * change it.
   */
  readonly defaultTtl?: number | undefined;
  /**
   * How long the store may still delay its replies for an optional replica, in ms. A call whose `wait` ends before its
   * reply gets that much more time, once.
   */
  readonly replyDelay?: number | undefined;
  /** Whether a session store allows `minHold` and the claims of jobs, although they can end early. */
  readonly allowDataLoss?: boolean | undefined;
  /**
   * Whether ordinary restarts can erase a lease. Durable jobs keep their progress in a lease's label, so they are then
   * refused. They also need {@link transfer}, and an {@link inspect} that returns the owner and 255 characters of the
   * label.
   */
  readonly isVolatile?: boolean | undefined;
  /**
   * Checks the server for settings that `open()` accepts, but under which a crash loses leases. Called once, if the
   * store has a durable job. Returns the warnings to log.
   *
   * @throws LockOptionsError if the server has such a setting
   */
  checkDurability?(): Promise<readonly string[]>;
  /** Whether a holder in another process hears of a forced release at once, through {@link onEviction}. */
  readonly notifiesHolders?: boolean | undefined;

  /** Warnings from `open()` for the start-up log, each with its fix. */
  readonly warnings?: readonly string[];

  /** Set by the engine. The store calls it with a problem found after `open()`, and again when that is resolved. */
  onWarning?: ((warning: string) => void) | undefined;

  /** Set by the engine. The store calls it when any process releases a key by force. A spurious call is harmless. */
  onEviction?: ((key: string) => void) | undefined;

  /**
   * Connects, checks the configuration and permissions, and creates any missing tables or other objects. The engine
   * calls it again after a failure. Must reject promptly if the store is closed in the meantime.
   */
  open(onRetry?: RetryListener): Promise<void>;

  /**
   * Acquires a key. A repeated call with the same owner must keep its position in the queue, and must find a grant
   * whose reply was lost: it succeeds with the same fencing token, and one release frees the key. A hold that is
   * returned after `signal` has aborted is released by the engine.
   *
   * A rejection means that the outcome is unknown. Unless the error has `unsent: true`, the engine then calls
   * {@link abandon}, which must take effect after every request that this call sent.
   */
  acquire(request: AcquireRequest): Promise<AcquireResult>;

  /**
   * Ensures that the owner neither holds the key nor is queued for it. Idempotent. The engine retries a rejection, and
   * runs at most 32 calls at a time.
   */
  abandon(key: string, owner: string): Promise<void>;

  /**
   * Renews leases, and returns their outcomes in the same order. A session store omits this method.
   *
   * A renewal sets the expiry, so it can also shorten a lease. Only the outcome `renewed` updates `validUntil`. The
   * engine sends one renewal per hold at a time, and assumes that one without a reply can still arrive.
   */
  renew?(requests: readonly RenewRequest[]): Promise<RenewOutcome[]>;

  /**
   * Gives an exclusive lock to a new owner, with a new lease and fencing token, ahead of any waiter. It must compare
   * and replace the owner atomically, so that only one of two transfers succeeds. Unless it succeeds, the engine calls
   * {@link abandon} for the new owner. A session store omits it, so `detach()` and `resume()` are refused.
   *
   * @returns the new owner's hold, or `undefined` if `from` has no live lease of the key
   */
  transfer?(request: TransferRequest): Promise<StoreHold | undefined>;

  /** Returns the holders of a key, or `undefined` if it is free. */
  inspect(key: string): Promise<StoreInspection | undefined>;

  /** Lists the held keys, in any order. Without this method, `LockService.list()` throws. */
  list?(request: ListRequest): Promise<ListedKey[]>;

  /**
   * Removes the holders of a key, and grants it to the next waiter. Returns whether it has removed any.
   *
   * @param owner the only holder to remove, as {@link inspect} has reported it. Compare and remove atomically, or a
   * late request can evict a successor.
   */
  forceRelease(key: string, owner?: string): Promise<boolean>;

  /**
   * Closes the store's own connections, but not the application's clients. Leases remain until they expire, and pending
   * waits reject. Idempotent, and works without {@link open}.
   *
   * @param options with `keepHolds`, a session that holds a key should expire instead of being ended. It may be
   * ignored.
   */
  close(options?: { readonly keepHolds?: boolean }): Promise<void>;

  /**
   * Returns a new, unopened store with the same configuration, for each further application that is given this object.
   * Without it, they share the object: each calls `open()`, and the last one calls `close()`.
   */
  duplicate?(): LockStore;
}

/**
 * Returns the time until which a lease is certainly valid. As in the Redlock algorithm, it subtracts 1% of the ttl for
 * clock drift and 2 ms for timer resolution.
 *
 * @param start when the request was sent, not when its reply arrived
 * @param ttl the lease time in ms
 * @see https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
 * @experimental It can change in any release.
 */
export function leaseDeadline(start: number, ttl: number): number {
  return start + ttl - (ttl * 0.01 + 2);
}
