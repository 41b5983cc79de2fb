import type { HolderInfo, ListedKey, ListRequest, LockStore } from '../../../core/contract/index.js';
import type { LeaseRequest } from '../../common/lease-hold.js';
import type { Priority } from '../pool/connection-slots.js';

/** Not sent once its signal has aborted. */
export interface Acquisition extends LeaseRequest {
  readonly label: string;
  readonly signal?: AbortSignal | undefined;
}

export interface Grant {
  readonly granted: true;
  /** When the successful attempt was sent (`performance.now()`). */
  readonly start: number;
  readonly fence: bigint;
}

export interface Refused {
  readonly granted: false;
  readonly holder?: HolderInfo | undefined;
  /** The length of the queue ahead. A ticket counts as its share of the key: 1/5 for 5 permits. */
  readonly ahead: number;
  /** `false` if the owner has no ticket yet. */
  readonly queued?: boolean;
  /** Whether the ticket was just written, so that a concurrent release may have missed it. */
  readonly newTicket?: boolean;
}

export type AttemptResult = Grant | Refused;

/** The outcomes by owner. An absent owner has lost its lease. */
export type Renewals = ReadonlyMap<string, 'renewed' | 'unknown'>;

export interface KeyRow {
  readonly now: number;
  /** `undefined` if the key is free. */
  readonly owner: string | undefined;
  readonly label: string;
  /** JSON. `undefined` if the key is free or locked exclusively. */
  readonly holders: string | undefined;
  readonly remaining: number;
}

export interface KeyState extends KeyRow {
  /** The number of live tickets ahead of the owner's, or of all if it has none. */
  readonly ahead: number;
  /** The remaining lifetime of the owner's ticket, if any. */
  readonly ticket: number | undefined;
}

/** A position in the queue of a key. */
export interface Ticket {
  readonly owner: string;
  /** The number of holders that its owner allows, itself included. */
  readonly limit: number;
}

export interface KeySnapshot extends KeyRow {
  /** The live tickets in order. */
  readonly queue: readonly (Ticket & { readonly remaining: number })[];
}

/** A new holder of a shared lock or permit. */
export interface Joiner extends Ticket, Pick<Acquisition, 'label' | 'ttl'> {
  /** Whether it may have a ticket. */
  readonly hasTicket: boolean;
}

export interface HolderUpdate {
  readonly owner: string;
  /** Absent for a release. */
  readonly ttl?: number;
}

/** The operations on a lock table. Each commits on its own. Times are in ms, on the table's clock. */
export interface LockTable extends Pick<
  LockStore,
  'name' | 'guarantees' | 'description' | 'warnings' | 'onWarning' | 'open' | 'abandon' | 'inspect' | 'close'
> {
  /**
   * Makes a first attempt. An owner that already holds the key is granted it again.
   *
   * @param ticketLife set if the owner will wait; the table may then enqueue it at once
   */
  acquire(acquisition: Acquisition, ticketLife: number | undefined): Promise<AttemptResult>;
  /** Makes a further attempt. A refused owner has a ticket afterwards. */
  poll(acquisition: Acquisition, ticketLife: number): Promise<AttemptResult>;
  /** Returns whether the owner still held the key. */
  release(key: string, owner: string): Promise<boolean>;
  forceRelease(key: string): Promise<boolean>;
  /** May reject instead if `isWanted` returns `false` once a connection is available. */
  snapshot(key: string, priority: Priority, isWanted: () => boolean): Promise<KeySnapshot>;
  /** Appends tickets in order. An existing ticket is renewed, and keeps its position. */
  enqueue(key: string, tickets: readonly Ticket[], ticketLife: number, priority: Priority): Promise<void>;
  /** Removes tickets, and wakes the next waiters if possible. */
  dequeue(key: string, owners: readonly string[], priority: Priority): Promise<void>;
  /**
   * Gives the live exclusive lock of `before` to `next`, regardless of the queue. Returns the new fencing token, or
   * `undefined` if `before` does not hold the key.
   */
  transfer(before: string, next: Acquisition): Promise<bigint | undefined>;
  /**
   * Adds all joiners or none, regardless of the queue, and wakes the next waiters if possible. The joiners must fit a
   * free key. Their tickets are gone when their releases return.
   *
   * @returns the grant of the first joiner. The following tokens belong to the others.
   */
  join(key: string, joiners: readonly Joiner[]): Promise<Grant | undefined>;
  /** Renews or releases distinct holders, and wakes the next waiters if possible. Returns those that were live. */
  update(key: string, updates: readonly HolderUpdate[], priority: Priority): Promise<ReadonlySet<string>>;
  renew(leases: readonly LeaseRequest[]): Promise<Renewals>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Deletes expired rows and tickets, and returns whether more may remain. */
  sweep(): Promise<boolean>;
}
