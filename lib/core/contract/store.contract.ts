/** What one store promises; code reads it as `locks.guarantees()`. */
export interface StoreGuarantees {
  /** Renewal and release compare the owner token in the store itself. */
  readonly ownership: boolean;
  /** Over what fencing tokens increase: all keys of the store (`global`) or the holds of one key. `none`: there are no tokens. */
  readonly fencing: 'global' | 'per-key' | 'none';
  /** A granted lock survives a failover of the store to another node. */
  readonly survivesFailover: boolean;
  /** Waiting processes get the key in the order in which they came. */
  readonly fifo: boolean;
  /** Who excludes whom: this thread, this process, the processes of one host, or every process that reaches the store. */
  readonly reach: 'thread' | 'process' | 'host' | 'network';
  /**
   * `lease`: a lock ends when its time runs out. `session`: when its process has sent nothing for the session's time, also over another
   * connection. `connection`: with the connection that took it.
   */
  readonly expiry: 'lease' | 'session' | 'connection';
  /** How a waiting process learns that its turn has come. `push` has a slow poll as a safety net. */
  readonly wakeUp: 'push' | 'poll';
}

/** The low bits of a fencing token count hand-offs within a process. A clock in µs above them fits a signed 64-bit column until 2255. */
export const HAND_OFF_BITS = 10n;

/**
 * How a key is taken. A store names in {@link LockStore.modes} which kinds it knows.
 *
 * One rule covers all kinds: a request is granted when nobody waits before it, and the key would then have no more holders than the
 * `limit` of each of them allows. A mutex is one permit. Shared holders and permit holders exclude each other, because one shared hold can
 * stand for many readers of a process.
 */
export interface LockMode {
  readonly kind: 'exclusive' | 'shared' | 'permits';
  /** How many may hold the key together while this holder is one of them: 1, `Infinity` for `shared`, or the number of permits. */
  readonly limit: number;
}

export const EXCLUSIVE: LockMode = Object.freeze({ kind: 'exclusive', limit: 1 });
export const SHARED: LockMode = Object.freeze({ kind: 'shared', limit: Infinity });

/** At most `limit` holders at once. One permit is an exclusive lock, and `Infinity` of them a shared one. */
export function modeOf(limit: number): LockMode {
  if (limit === 1) return EXCLUSIVE;
  return limit === Infinity ? SHARED : { kind: 'permits', limit };
}

/** Who holds a key, as far as the store knows. */
export interface HolderInfo {
  /** The label its process gave itself: host and process id unless configured. */
  readonly label?: string;
  /** Milliseconds until the lease ends unless it is renewed. Absent where the store has no lease. */
  readonly remaining?: number;
}

/** What a store has reported last to a waiting request. */
export type QueueStatus =
  | {
      readonly kind: 'contended';
      readonly holder?: HolderInfo | undefined;
      /** `false`: refused so far, and not in the store's queue yet. */
      readonly queued?: boolean;
    }
  | { readonly kind: 'unreachable'; readonly cause: unknown };

/** One acquisition. */
export interface AcquireRequest {
  /** Any well-formed non-empty text. Two keys are the same only if every code unit is. */
  readonly key: string;
  /** The owner token of this acquisition: 32 lower-case hexadecimal digits, random, never used for another. */
  readonly owner: string;
  /** What {@link LockStore.inspect} shows as the holder. */
  readonly label: string;
  /** One of those that the store says it knows. */
  readonly mode: LockMode;
  /** The lease time in ms. */
  readonly ttl: number;
  /**
   * `false`: exactly one try, without an entry in any queue. `true`: queue until granted or until `signal` aborts; a store without a
   * queue answers `acquired: false`, and the engine asks again.
   */
  readonly wait: boolean;
  /** Aborted when nobody waits any more: settle soon, in whatever way. */
  readonly signal: AbortSignal;
  /** Reports the status while waiting. The last one decides whether a wait that ran out is contended or unavailable. */
  onStatus(status: QueueStatus): void;
}

/** A change of the owner of an exclusive lock. */
export interface TransferRequest extends Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'ttl'> {
  /** The owner token that must hold the key now. */
  readonly from: string;
}

/** How an acquisition ended, where it is known. */
export type AcquireResult =
  | { readonly acquired: true; readonly hold: StoreHold }
  | {
      /** Another owner has the key. As the answer to `wait: true` it leaves the waiting to the engine, which asks again for the same owner. */
      readonly acquired: false;
      readonly holder?: HolderInfo | undefined;
      /**
       * After how many ms the engine asks again, at least 1. Default: 50, growing to 500, ± 25 %. It asks sooner when this process releases
       * the key or {@link HolderInfo.remaining} is over, and once more shortly before a wait ends.
       */
      readonly retryIn?: number | undefined;
    };

/** One granted lock in its store. */
export interface StoreHold {
  /** Those of the request. */
  readonly key: string;
  readonly owner: string;
  /** The fencing token, below 2^53 and larger than every earlier one of this key. `undefined` where the store has none. */
  readonly fence: bigint | undefined;
  /**
   * Until when the hold is certain, on the monotonic clock: the start of the request that won or last renewed it, plus the lease time,
   * less drift. The store moves it forward with each renewal of the lease or the session.
   */
  readonly validUntil: number;
  /** Set by the engine. A store that learns of a loss (an expired session, a closed connection) calls it, once. */
  onLost?: ((cause: unknown) => void) | undefined;
  /** Releases the key if it is still this owner's. @returns whether it was; rejects when that is unknown: the engine then calls `abandon()` */
  release(): Promise<boolean>;
}

/** The outcome of one renewal. */
export type RenewOutcome =
  | 'renewed'
  /** The key is no longer this owner's. Never re-created. */
  | 'lost'
  /** No answer. The engine asks again until the hold's time runs out. */
  | 'unknown';

/** One lease to be extended. */
export interface RenewRequest {
  /** What {@link LockStore.acquire} gave. */
  readonly hold: StoreHold;
  /** The lease time in ms, from now. */
  readonly ttl: number;
}

/** One holder of a key, seen from outside. What a store does not know is absent. */
export interface StoreHolder {
  /** The owner token of its acquisition. Where it is absent there is a label. */
  readonly owner?: string | undefined;
  /** The label of the process that has it. */
  readonly label?: string | undefined;
  /** ms since the key was granted. */
  readonly age?: number | undefined;
  /** ms until the lease ends unless it is renewed. */
  readonly remaining?: number | undefined;
  /** The fencing token of the present hold. */
  readonly fence?: bigint | undefined;
}

/** A key that is held: its holder or, of several, the one that has had it for the longest time. */
export interface StoreInspection extends StoreHolder {
  /** How many processes queue for the key. */
  readonly waiters?: number | undefined;
  /** All holders, the oldest first, where the key is held in a mode that allows several. */
  readonly holders?: readonly StoreHolder[] | undefined;
  /** The smallest {@link LockMode.limit} of the holders. Default 1. */
  readonly limit?: number | undefined;
}

/** What {@link LockStore.list} looks for. */
export interface ListRequest {
  /** Only keys that begin with it. */
  readonly prefix: string;
  /** At most so many keys. */
  readonly limit: number;
}

export interface ListedKey extends StoreInspection {
  readonly key: string;
}

/**
 * One backend. The engine asks for each key with one exclusive acquisition at a time, and with one for each caller in the other modes. It
 * renews in batches, and cleans up after unknown outcomes.
 *
 * The store bounds each of its requests in time, so that no method hangs with a dead server. Errors may be of any kind: the engine reports
 * them as `LockUnavailableError` with the original as `cause`. One with `retryable: false` (wrong password) ends a wait at once.
 */
export interface LockStore {
  /** The backend's name, for messages: `redis`, `sqlite`. */
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  /** Its mode and its server, for the log: `mode row, db.internal:5432`. Without secrets. */
  readonly description?: string | undefined;
  /** The kinds of {@link LockMode} the store knows. */
  readonly modes: readonly LockMode['kind'][];

  /** How many keys one process can hold and wait for at once, where each takes a connection. Absent: no limit. */
  readonly capacity?: number | undefined;

  /** How many keys one process can wait for at once, where each wait takes a connection. Default: {@link capacity}. */
  readonly waitCapacity?: number | undefined;

  /** Server settings under which locks can be lost, as found by `open()`, and the fix. The module logs them when it starts. */
  readonly warnings?: readonly string[];

  /** Set by the engine: called with problems found after `open()`, and with their end. */
  onWarning?: ((warning: string) => void) | undefined;

  /**
   * Connects, checks the configuration and permissions, creates what is missing. Called again after a failure. Rejects soon when the
   * store is closed meanwhile.
   *
   * @param onTrouble called with each failure after which it tries again
   */
  open(onTrouble?: (cause: unknown) => void): Promise<void>;

  /**
   * Takes the key. A repeated call with the same owner finds a win whose answer was lost, and keeps its position in a queue.
   *
   * A hold that was won after `signal` aborted may be returned: the engine releases it. A rejection means that the outcome is unknown;
   * the engine calls {@link abandon} next, which must take effect after whatever was sent here.
   */
  acquire(request: AcquireRequest): Promise<AcquireResult>;

  /** Makes sure that the owner neither holds the key nor queues for it. Idempotent. Rejects when that is unknown. */
  abandon(key: string, owner: string): Promise<void>;

  /** Extends leases. @returns outcomes in the same order. Absent where sessions keep locks: they move {@link StoreHold.validUntil} */
  renew?(requests: readonly RenewRequest[]): Promise<RenewOutcome[]>;

  /**
   * Gives an exclusive lock to a new owner, with a new lease and a new fencing token, ahead of any waiter. The comparison of the owner and its
   * replacement must be atomic, so that only one of two transfers from the same owner succeeds. Absent where locks end with a session or a
   * connection; `detach()` and `resume()` are then refused.
   *
   * Unless it succeeds, the engine calls {@link abandon} for the new owner.
   *
   * @returns the new owner's hold, or `undefined` if `from` has no live lease of the key
   */
  transfer?(request: TransferRequest): Promise<StoreHold | undefined>;

  /** Who holds the key, or `undefined` when it is free. */
  inspect(key: string): Promise<StoreInspection | undefined>;

  /** The keys that are held now, in any order. Absent where the store cannot list them. */
  list?(request: ListRequest): Promise<ListedKey[]>;

  /** Takes the key from all its holders and grants it to the next in the queue. `false` when it was free. */
  forceRelease(key: string): Promise<boolean>;

  /**
   * Closes what the store has opened itself, not what it was handed. Leases stay until they expire.
   *
   * @param options `keepHolds` asks a store with sessions to let those that hold a key expire, instead of ending them. A store may ignore it
   */
  close(options?: { readonly keepHolds?: boolean }): Promise<void>;

  /**
   * Returns a new, unopened store with the same configuration. It is called for each application after the first that is given this
   * object. Without it, applications share the object: each calls `open()`, and the last one to end calls `close()`.
   */
  duplicate?(): LockStore;
}
