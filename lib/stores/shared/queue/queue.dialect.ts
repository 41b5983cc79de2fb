import type {
  AcquireRequest,
  HolderInfo,
  ListedKey,
  ListRequest,
  StoreInspection,
} from '../../../core/contract/index.js';
import type { LockError, LockUnavailableError } from '../../../core/errors/index.js';
import type { Opening } from '../opened.js';
import type { LiveSession } from './live.session.js';

/** With `wait: false` it leaves no entry behind unless that is the first. Its entry is found by its owner after a lost answer. */
export type QueueClaim = Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'wait' | 'mode'>;

/** An entry in a key's queue. */
export interface Entry {
  /** Its name on the server, which no other has at the same time. */
  readonly id: string;
  /** The server's number for the change that made it: larger than that of all entries before it. */
  readonly fence: bigint;
}

export type QueuePosition =
  /** Its owner has the key, perhaps with others. */
  | { readonly kind: 'first' }
  /** `ahead` are the entries to watch: it cannot be admitted before one of them is removed. See `blockersOf()`. */
  | {
      readonly kind: 'behind';
      readonly ahead: readonly string[];
      readonly holder: HolderInfo | undefined;
      /** The server's revision at which that was so, where it can be watched from then on. */
      readonly seen?: bigint;
    }
  /** It does not exist any more, or not under this session. */
  | { readonly kind: 'gone' };

export type Entered =
  | { readonly entry: Entry; readonly position: QueuePosition }
  /** Only for a claim that does not wait. */
  | { readonly entry: undefined; readonly holder: HolderInfo | undefined };

/**
 * What differs between services in which a lock is a queue of entries, each bound to a session, and the first entry has the key; in a
 * mode that allows several holders, so do the next ones.
 * Every method settles within a bound of its own, whatever the client library does. A rejection means that the outcome is unknown.
 * @typeParam C a clause of the service's transactions
 */
export interface QueueDialect<S extends LiveSession = LiveSession, C = unknown> {
  /** The store's name: `etcd`, `zookeeper`. */
  readonly name: string;
  /** The servers, for a log; without secrets. */
  readonly address: string;
  /** Set by the store: called with what is found after open() that costs waiters their speed, and with its end. */
  onWarning?: ((warning: string) => void) | undefined;

  /** Connects and checks what can be checked. Nothing is left behind when it fails; then it may be called again. */
  open(opening: Opening): Promise<void>;

  /** A live session that lasts `ttl` ms without a keep-alive. */
  session(ttl: number): Promise<S>;
  /** Appends an entry to the key's queue, or finds the owner's. One of an earlier session of this process is removed, never used. */
  enter(session: S, claim: QueueClaim): Promise<Entered>;
  /** Where an entry is now. `first` only when the server itself has said so after the entry before it was gone. */
  look(session: S, claim: QueueClaim, entry: Entry): Promise<QueuePosition>;
  /** Notifies when the entry `ahead` is removed, or has been already; it may do so too often. @returns how to stop */
  watch(session: S, key: string, ahead: string, notify: () => void, seen?: bigint): Promise<() => void>;

  /** Removes the owner's entry, also one that is made later, by a request without an answer. @returns whether a live session had one */
  leave(owner: string): Promise<boolean>;

  inspect(key: string): Promise<StoreInspection | undefined>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Removes the entries that have the key. */
  forceRelease(key: string): Promise<boolean>;
  /** With which a transaction is carried out only while the entry exists. */
  clauseOf(key: string, entry: Entry): C;

  /** Ends the sessions, which frees what they hold, and closes what was opened here. @param keepHolds see `LockStore.close()` */
  close(reason: LockUnavailableError, keepHolds?: boolean): Promise<void>;
  toLockError(error: unknown): LockError;
}
