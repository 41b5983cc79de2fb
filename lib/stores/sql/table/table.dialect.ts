import type { LockError } from '../../../core/errors/index.js';
import type { RunSql, SqlResult } from '../sql.connection.js';
import type { BoundStatement, Statement } from '../statement.js';
import type { TableSetup } from '../table-setup.js';
import type { Renewals, Ticket } from './lock.table.js';

/**
 * The statements of a lock table. Each is complete in itself and commits by itself; all times are the server's own at
 * the moment at which it executes, in ms where they leave it.
 *
 * Parameters by name: `@id` (32 bytes, see keyHash), `@key` (for people), `@owner`, `@label`, `@ttl` and `@life` (ms),
 * `@limit`.
 */
export interface TableStatements {
  /**
   * `@id @key @owner @label @ttl`. Inserts the row, or takes it over when it has expired, unless there is a live ticket of
   * another owner for the key. The owner's own live row is granted again regardless of tickets. Gives a fencing token that is larger than those of all claims that
   * have won before, which is read by {@link TableDialect.readClaim}.
   */
  readonly claim: Statement;
  /** The same, also when others queue. */
  readonly claimPastQueue: Statement;
  /**
   * `@id @owner @next @label @ttl @tokens`. Gives the live row of `@owner` to `@next`. Advances the fencing token by at least `@tokens`, and
   * gives it as a claim does. Wakes the first in the queue where it can.
   */
  readonly replace: Statement;
  /** The same at less cost, but only while there is no ticket for any key. */
  readonly claimUnlessQueues?: Statement;
  /** The same for one who has a ticket: only live tickets *before* its own are in the way. */
  readonly claimInTurn: Statement;
  /**
   * `@id @owner`. One row: `now` (ms), `owner`, `label` and `remaining` of the live holder (NULL: free), `ahead` (how many live tickets
   * are before this owner's, or how many at all if it has none) and `ticket` (ms that its own ticket lives; NULL: none).
   */
  readonly look: Statement;
  /**
   * `@id`. One row for the key, with `now`, `owner`, `label` and `remaining` as in {@link look}. Then one row for each live ticket in queue
   * order, with its `owner`, `remaining` and `holder_limit`.
   */
  readonly snapshot: Statement;
  /** Appends tickets to the queue in the given order, or lets them live for `life` ms again. A `limit` of 0 means any number. */
  enqueue(id: Buffer, tickets: readonly Ticket[], life: number): readonly BoundStatement[];
  /** Removes tickets, and wakes the next in the queue where it can. */
  dequeue(id: Buffer, owners: readonly string[]): BoundStatement;
  /** Whether {@link claimInTurn} removes the ticket of a claim that wins. */
  readonly claimDequeues: boolean;
  /** `@id @owner`. Removes the owner's row, and wakes the first in the queue where it can. See {@link TableDialect.wasLive}. */
  readonly release: Statement;
  /** `@id`. The same for any owner, if it is live. */
  readonly forceRelease: Statement;
  /** `@id @owner`. Waits for what is being written for the key. Absent where {@link abandon} does. It may leave a row that has expired. */
  readonly settle?: Statement;
  /** `@id @owner`. Removes the owner's ticket and row, in this order. */
  readonly abandon: readonly Statement[];
  /** `@id`. No row when it is free; else `owner`, `label`, `age`, `remaining`, `waiters`, and `fence` where it is known. */
  readonly inspect: Statement;
  /** `@prefix @limit`. The same for all keys that begin with it, each with its `key`. */
  readonly list: Statement;
  /** `@limit`. Remove rows and tickets that have expired, at most so many, never a live one. */
  readonly sweep: readonly Statement[];
}

export interface HashedLease {
  readonly id: Buffer;
  readonly owner: string;
  /** ms */
  readonly ttl: number;
}

/** Identifies the row of an owner. */
export type HashedOwner = Pick<HashedLease, 'id' | 'owner'>;

export interface HashedClaim extends HashedLease {
  /** As a text column can hold them. */
  readonly key: string;
  readonly label: string;
}

/**
 * Claims and releases of many distinct keys in one statement. Results are in the order of the input.
 *
 * These statements must not deadlock with any other of the table, and must not wait for a row for more than a moment.
 */
export interface TableBatches {
  /** Does {@link TableStatements.claim} for each key. Returns the fencing token, or `undefined` for a claim that was refused. */
  claim(run: RunSql, claims: readonly HashedClaim[]): Promise<(bigint | undefined)[]>;
  /** Does {@link TableStatements.release} for each key. Returns whether the row was live, or `undefined` if it is locked and was skipped. */
  release(run: RunSql, rows: readonly HashedOwner[]): Promise<(boolean | undefined)[]>;
  /** Whether the server has rolled back a batch for a reason that may concern only one of its keys. */
  isKeyError(error: unknown): boolean;
}

/** What differs between servers for a lock table. */
export interface TableDialect {
  /** The store's name: `postgres`, `mysql`. */
  readonly name: string;
  readonly setup: TableSetup;
  readonly wakeUp: 'push' | 'poll';
  /** Known once the tables are found. */
  readonly statements: TableStatements;
  /** Absent where the server cannot keep one blocked key from holding up a batch. */
  readonly batches?: TableBatches;
  /** Called by open() once the tables are there. */
  onOpen?(): void;
  /** The fencing token of a claim that has won; `undefined`: it has not. */
  readClaim(result: SqlResult): bigint | undefined;
  /** Whether `release` or `forceRelease` found the row, and the row was live. */
  wasLive(result: SqlResult): boolean;
  /** Extends the leases that are still live and still their owner's. */
  renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals>;
  /** The server undid a statement because of others' (a deadlock, a serialization failure): the same may be sent again. */
  isConflict(error: unknown): boolean;
  /** A table does not exist. Where the store makes its tables, it then makes them again. */
  isMissingTable(error: unknown): boolean;
  /** The error to report, without secrets; of ours already: the same one. */
  toLockError(error: unknown, address: string): LockError;
}
