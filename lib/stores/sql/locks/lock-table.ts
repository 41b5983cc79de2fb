import type { HolderInfo, ListedKey, ListRequest, LockStore } from '../../../core/contract/index.js';
import type { LeaseRequest } from '../../common/lease-hold.js';
import type { Priority } from '../pool/connection-slots.js';

/** The values that an acquisition writes. It is not sent once its signal has aborted. */
export interface Acquisition extends LeaseRequest {
  readonly label: string;
  readonly signal?: AbortSignal | undefined;
}

export interface Grant {
  readonly granted: true;
  /** The time at which the successful attempt was sent (`performance.now()`). */
  readonly start: number;
  readonly fence: bigint;
}

export interface Refused {
  readonly granted: false;
  readonly holder?: HolderInfo | undefined;
  /** How many holds long the queue ahead is. A live ticket counts as its share of the key: 1/5 for 5 permits. */
  readonly ahead: number;
  /** `false` if the owner has no ticket yet. */
  readonly queued?: boolean;
  /** Whether the ticket was just written. A concurrent release may have missed it, and notified nobody. */
  readonly newTicket?: boolean;
}

export type AttemptResult = Grant | Refused;

/** The outcomes of a renewal by owner. An owner that is absent has lost its lease. */
export type Renewals = ReadonlyMap<string, 'renewed' | 'unknown'>;

/** The row of a key. Times are in ms, on the table's clock. */
export interface KeyRow {
  readonly now: number;
  /** The owner of the live row, or `undefined` if the key is free. */
  readonly owner: string | undefined;
  readonly label: string;
  /** The holders of a shared lock or of permits, as JSON. `undefined` if the key is free or locked exclusively. */
  readonly holders: string | undefined;
  readonly remaining: number;
}

/** The row of a key, and the position of one owner in its queue. */
export interface KeyState extends KeyRow {
  /** The number of live tickets ahead of the owner's, or of all live tickets if it has none. */
  readonly ahead: number;
  /** The remaining lifetime of the owner's ticket, or `undefined` if it has none. */
  readonly ticket: number | undefined;
}

/** A position in the queue of a key. */
export interface Ticket {
  readonly owner: string;
  /** The number of holders that its owner allows, itself included. */
  readonly limit: number;
}

/** The row and the whole queue of a key, at one moment. */
export interface KeySnapshot extends KeyRow {
  /** The live tickets in queue order, each with its remaining life in ms. */
  readonly queue: readonly (Ticket & { readonly remaining: number })[];
}

/** An owner that is to become one of the holders of a key. */
export interface Joiner extends Ticket, Pick<Acquisition, 'label' | 'ttl'> {
  /** Whether it may have a ticket. */
  readonly hasTicket: boolean;
}

/** The renewal or the release of one of the holders of a key. */
export interface HolderUpdate {
  readonly owner: string;
  /** The new lease time in ms. Absent for a release. */
  readonly ttl?: number;
}

/** The operations on a lock table. Each commits on its own, and all times are on the table's clock. */
export interface LockTable extends Pick<
  LockStore,
  'name' | 'guarantees' | 'description' | 'warnings' | 'onWarning' | 'open' | 'abandon' | 'inspect' | 'close'
> {
  /**
   * Makes the first attempt of an owner. An owner that already holds the key is granted it again.
   *
   * @param ticketLife the lifetime of a ticket in ms, if the owner will wait; the table may then enqueue it at once
   */
  acquire(acquisition: Acquisition, ticketLife: number | undefined): Promise<AttemptResult>;
  /** Makes a further attempt for a waiting owner. If it is refused, the owner has a ticket afterwards. */
  poll(acquisition: Acquisition, ticketLife: number): Promise<AttemptResult>;
  /** Releases a key, and returns whether the owner still held it. */
  release(key: string, owner: string): Promise<boolean>;
  /** Removes all holders of a key, and returns whether there were any. */
  forceRelease(key: string): Promise<boolean>;
  /** Reads the row and the queue of a key. May reject instead if `isWanted` returns `false` when its turn has come. */
  snapshot(key: string, priority: Priority, isWanted: () => boolean): Promise<KeySnapshot>;
  /**
   * Appends tickets to the queue in the given order. A ticket that exists keeps its position, and lives for
   * `ticketLife` ms again.
   */
  enqueue(key: string, tickets: readonly Ticket[], ticketLife: number, priority: Priority): Promise<void>;
  /** Removes tickets, and wakes the next in the queue where it can. */
  dequeue(key: string, owners: readonly string[], priority: Priority): Promise<void>;
  /**
   * Gives the live exclusive lock of `before` to the next owner, regardless of the queue.
   *
   * @returns the new fencing token, or `undefined` if `before` does not hold the key
   */
  transfer(before: string, next: Acquisition): Promise<bigint | undefined>;
  /**
   * Adds all joiners to the holders of a key, or does nothing if they do not all fit. They must fit a free key. It
   * ignores the queue, and wakes the next in it where it can. Their tickets are gone when their releases return.
   *
   * @returns the grant of the first joiner. The following tokens belong to the others.
   */
  join(key: string, joiners: readonly Joiner[]): Promise<Grant | undefined>;
  /**
   * Renews or releases distinct holders of a key, and wakes the next in the queue where it can.
   *
   * @returns the owners that were still holders
   */
  update(key: string, updates: readonly HolderUpdate[], priority: Priority): Promise<ReadonlySet<string>>;
  /** Extends the leases that are still live. */
  renew(leases: readonly LeaseRequest[]): Promise<Renewals>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Deletes expired rows and tickets, and returns whether more may remain. */
  sweep(): Promise<boolean>;
}
