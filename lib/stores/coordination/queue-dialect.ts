import type { AcquireRequest, HolderInfo, ListedKey, ListRequest, StoreInspection } from '../../core/contract/index.js';
import type { LockError, LockStoreError } from '../../core/errors/index.js';
import type { Opening } from '../common/lifecycle.js';
import type { LiveSession } from './live-session.js';
import type { Entry } from './queue-entry.js';

/**
 * With `wait: false`, an entry remains only if it holds the key. `owner` identifies the entry after a lost reply. Once
 * `signal` has aborted, no further attempt is sent.
 */
export type EntryRequest = Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'wait' | 'mode' | 'signal'>;

export type QueuePosition =
  /** The entry holds the key, possibly together with others. */
  | { readonly kind: 'first' }
  /** The entry is blocked until one of `ahead` is removed. */
  | {
      readonly kind: 'behind';
      readonly ahead: readonly string[];
      readonly holder: HolderInfo | undefined;
      /** The revision of this reading, if the server can watch from one. */
      readonly seen?: bigint;
    }
  /** The entry no longer exists, or belongs to another session. */
  | { readonly kind: 'gone' };

export type Entered =
  | { readonly entry: Entry; readonly position: QueuePosition }
  /** The key is held, and the request does not wait, or cannot join the queue yet and must poll. */
  | { readonly entry: undefined; readonly holder: HolderInfo | undefined };

/**
 * The server-specific part of a {@link QueueStore}. Every method has its own timeout, and a rejection means that the
 * outcome is unknown. `C` is a condition in the server's transactions.
 */
export interface QueueDialect<S extends LiveSession = LiveSession, C = unknown> {
  readonly name: string;
  /** The servers and the namespace, for logs. It never contains credentials. */
  readonly description: string;
  readonly warnings?: readonly string[];
  /** Called when wake-ups stop working, and when they work again. */
  onWarning?: ((warning: string) => void) | undefined;

  /** Connects and probes the server. After a failure, it leaves nothing open and may be called again. */
  open(opening: Opening): Promise<void>;

  /** Returns a live session that lasts `ttl` ms without a keep-alive. */
  session(ttl: number): Promise<S>;
  /** Appends an entry, or finds the owner's existing one. An entry from an earlier session is removed, never reused. */
  enter(session: S, request: EntryRequest): Promise<Entered>;
  /** Returns `first` only if the server has confirmed that no blocking entry remains. */
  poll(session: S, request: EntryRequest, entry: Entry): Promise<QueuePosition>;
  /** Calls `notify` when `ahead` is, or has been, removed. Spurious calls are allowed. */
  watch(session: S, key: string, ahead: string, notify: () => void, seen?: bigint): Promise<() => void>;

  /** Removes the owner's entry, even one that a request may still create. Returns whether a live session had one. */
  leave(owner: string): Promise<boolean>;

  inspect(key: string): Promise<StoreInspection | undefined>;
  list(request: ListRequest): Promise<ListedKey[]>;
  forceRelease(key: string, owner?: string): Promise<boolean>;
  /** Returns a transaction condition that is true only while the entry exists. */
  clauseOf(key: string, entry: Entry): C;

  /** Ends the sessions, and closes the clients that the dialect created. */
  close(reason: LockStoreError, keepHolds?: boolean): Promise<void>;
  toLockError(error: unknown): LockError;
}
