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
  /** Reads only. */
  look(key: string, owner: string): Promise<KeyState>;
  /** Puts a ticket at the end of the queue, or lets the owner's own live for as long again. */
  enqueue(key: string, owner: string, ticketLife: number): Promise<void>;
  /**
   * Writes a row instead of the live one that `before` has or, where that is `undefined`, if the key is free, also when others queue for it. Wakes the
   * first in the queue where it can.
   *
   * @param caller the owner that this is done for, who may have to be abandoned
   * @returns the fencing token, or `undefined` when the row has changed
   */
  replace(before: string | undefined, next: Claim, caller: string): Promise<bigint | undefined>;
  /** Extends the leases that are still live. */
  renew(leases: readonly Lease[]): Promise<Renewals>;
  list(request: ListRequest): Promise<ListedKey[]>;
  /** Removes what crashed processes left behind. Whether there may be more. */
  sweep(): Promise<boolean>;
  /** What is asked from now on is refused. */
  close(): void;
}
