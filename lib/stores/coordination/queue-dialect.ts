import type { AcquireRequest, HolderInfo, ListedKey, ListRequest, StoreInspection } from '../../core/contract/index.js';
import type { LockError, LockStoreError } from '../../core/errors/index.js';
import type { Opening } from '../common/lifecycle.js';
import type { LiveSession } from './live-session.js';
import type { Entry } from './queue-entry.js';

/**
 * A request to join a queue. With `wait: false`, an entry remains only if it holds the key. `owner` identifies the
 * entry after a lost reply. Once `signal` has aborted, no further attempt is sent.
 */
export type EntryRequest = Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'wait' | 'mode' | 'signal'>;

export type QueuePosition =
  /** The entry holds the key, possibly together with others. */
  | { readonly kind: 'first' }
  /** The entry is blocked until one of the entries in `ahead` is removed. See `blockersOf()`. */
  | {
      readonly kind: 'behind';
      readonly ahead: readonly string[];
      readonly holder: HolderInfo | undefined;
      /** The server revision of this reading, if the server can watch from a revision. */
      readonly seen?: bigint;
    }
  /** The entry no longer exists, or belongs to another session. */
  | { readonly kind: 'gone' };

export type Entered =
  | { readonly entry: Entry; readonly position: QueuePosition }
  /** The key is held, and the request does not wait or cannot join the queue yet. The engine polls for a waiter. */
  | { readonly entry: undefined; readonly holder: HolderInfo | undefined };

/**
 * The server-specific part of a {@link QueueStore}. A lock is a queue of entries that are bound to sessions. The first
 * entry holds the key, and in a shared mode the following ones may too.
 *
 * Every method has its own timeout, independent of the client library. A rejection means that the outcome is unknown.
 * @typeParam C a condition in the server's transactions
 */
export interface QueueDialect<S extends LiveSession = LiveSession, C = unknown> {
  /** The store's name: `etcd`, `zookeeper`. */
  readonly name: string;
  /** The servers and the namespace of the locks, for logs. It never contains credentials. */
  readonly description: string;
  /** The warnings of `open()` about a server on which locks can be lost. */
  readonly warnings?: readonly string[];
  /** Set by the store. Called when wake-ups stop working after `open()`, and when they work again. */
  onWarning?: ((warning: string) => void) | undefined;

  /** Connects and probes the server. After a failure, it leaves nothing open and may be called again. */
  open(opening: Opening): Promise<void>;

  /** Returns a live session that lasts `ttl` ms without a keep-alive. */
  session(ttl: number): Promise<S>;
  /**
   * Appends an entry to the key's queue, or finds the owner's existing one. An entry from an earlier session is
   * removed, never reused.
   */
  enter(session: S, request: EntryRequest): Promise<Entered>;
  /**
   * Reads an entry's current position. Returns `first` only if the server has confirmed that no blocking entry remains.
   */
  poll(session: S, request: EntryRequest, entry: Entry): Promise<QueuePosition>;
  /**
   * Calls `notify` when the entry `ahead` is, or has already been, removed. Spurious calls are allowed.
   * @returns a function that stops the watch
   */
  watch(session: S, key: string, ahead: string, notify: () => void, seen?: bigint): Promise<() => void>;

  /**
   * Removes the owner's entry, including one that an unconfirmed request may still create.
   * @returns whether a live session had an entry
   */
  leave(owner: string): Promise<boolean>;

  inspect(key: string): Promise<StoreInspection | undefined>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Removes the entries that hold the key, or only that of `owner`. */
  forceRelease(key: string, owner?: string): Promise<boolean>;
  /** Returns a transaction condition that is true only while the entry exists. */
  clauseOf(key: string, entry: Entry): C;

  /**
   * Ends the sessions, which releases their locks, and closes the clients that the dialect created.
   * @param keepHolds see `LockStore.close()`
   */
  close(reason: LockStoreError, keepHolds?: boolean): Promise<void>;
  toLockError(error: unknown): LockError;
}
