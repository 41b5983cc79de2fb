import type { HolderInfo, ListedKey, ListRequest, LockStore } from '../../../core/contract/index.js';
import type { Lease } from '../../shared/lease.hold.js';

/** What an acquisition writes. */
export interface Claim extends Lease {
  readonly label: string;
}

export interface Grant {
  readonly granted: true;
  /** When the try that won was sent. */
  readonly start: number;
  readonly fence: bigint;
}

export interface Refused {
  readonly granted: false;
  readonly holder?: HolderInfo | undefined;
  /** How many live tickets are ahead in the queue. */
  readonly ahead: number;
  /** `false`: it has no ticket yet. */
  readonly queued?: boolean;
  /** Whether the ticket is so new that the last release may not have seen it, and woken nobody. */
  readonly newTicket?: boolean;
}

export type ClaimResult = Grant | Refused;

/** The outcomes of a renewal by owner. An owner that is absent has lost its lease. */
export type Renewals = ReadonlyMap<string, 'renewed' | 'unknown'>;

/** Returns the outcomes of a renewal in which no lease was left undecided. */
export function renewalsOf(renewed: Iterable<string>): Renewals {
  return new Map(Array.from(renewed, (owner) => [owner, 'renewed']));
}

/** What the table says about a key. Times are ms on the table's own clock. */
export interface KeyState {
  readonly now: number;
  /** Of the live row; `undefined`: the key is free. */
  readonly owner: string | undefined;
  readonly label: string;
  readonly remaining: number;
  /** How many live tickets are before the one of the owner who asks, or how many at all if it has none. */
  readonly ahead: number;
  /** How long that ticket still lives; `undefined`: there is none. */
  readonly ticket: number | undefined;
}

/** A place in the queue of a key. */
export interface Ticket {
  readonly owner: string;
  /** The number of holders that its owner allows, itself included. */
  readonly limit: number;
}

/** The row and the whole queue of a key, at one moment. */
export interface KeySnapshot extends Pick<KeyState, 'now' | 'owner' | 'label' | 'remaining'> {
  /** The live tickets in queue order, each with its remaining life in ms. */
  readonly queue: readonly (Ticket & { readonly remaining: number })[];
}

/** A compare-and-swap of the row of a key. */
export interface Swap {
  /** The owner of the live row, or `undefined` if the key must be free. */
  readonly before: string | undefined;
  readonly next: Claim;
  /** The number of fencing tokens to draw. Must be 1 for a free key. */
  readonly tokens: number;
  /** The owners that the swap admits. They may have to be abandoned if its outcome is unknown. */
  readonly admitted: readonly string[];
  /** Whether it renews a lease, and so must not wait behind other statements of the process. */
  readonly isUrgent: boolean;
}

/** What is done with a lock table. Each function is complete in itself; all times are those of the table's own clock. */
export interface LockTable extends Pick<
  LockStore,
  'name' | 'guarantees' | 'description' | 'open' | 'abandon' | 'inspect' | 'forceRelease'
> {
  /**
   * One try of an owner without a ticket. To an owner that has the key already it is granted again.
   *
   * @param ticketLife where the owner would wait: ms that a ticket lives, which may be written at once
   */
  claim(claim: Claim, ticketLife: number | undefined): Promise<ClaimResult>;
  /** One try of an owner that waits. It has a ticket after that. */
  poll(claim: Claim, ticketLife: number): Promise<ClaimResult>;
  /** Whether the key was still the owner's. */
  release(key: string, owner: string): Promise<boolean>;
  /** Reads the row and the queue of a key. See {@link Swap.isUrgent}. */
  snapshot(key: string, isUrgent: boolean): Promise<KeySnapshot>;
  /** Appends tickets to the queue in the given order. A ticket that exists keeps its position, and lives for `ticketLife` ms again. */
  enqueue(key: string, tickets: readonly Ticket[], ticketLife: number): Promise<void>;
  /** Removes tickets, and wakes the next in the queue where it can. */
  dequeue(key: string, owners: readonly string[]): Promise<void>;
  /**
   * Swaps the row of a key, regardless of its queue. Wakes the first in the queue where it can.
   *
   * @returns the last of `swap.tokens` consecutive fencing tokens, or `undefined` if the row has changed
   */
  replace(swap: Swap): Promise<bigint | undefined>;
  /** Extends the leases that are still live. */
  renew(leases: readonly Lease[]): Promise<Renewals>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Removes what crashed processes left behind. Whether there may be more. */
  sweep(): Promise<boolean>;
  /** What is asked from now on is refused. */
  close(): void;
}
