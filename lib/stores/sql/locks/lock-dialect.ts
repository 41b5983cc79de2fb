import type { BoundStatement, RunSql, SqlResult, Statement } from '../statement.js';
import type { HolderUpdate, Joiner, Renewals, Ticket } from './lock-table.js';

/**
 * The statements of a lock table. Each runs in autocommit mode, and reads the server's clock when it executes. Times in
 * results are in ms.
 *
 * Named parameters: `@id` (32 bytes, see `keyHash`), `@key` (for display), `@owner`, `@label`, `@ttl` and `@life` (ms),
 * `@limit`.
 */
export interface LockStatements {
  /**
   * `@id @key @owner @label @ttl`. Inserts the row or takes over an expired one, unless another owner has a live ticket
   * for the key. The owner's own live row is granted again regardless of tickets. Returns a fencing token greater than
   * all earlier ones; see {@link LockDialect.readFence}.
   */
  readonly acquire: Statement;
  /**
   * `@id @before @owner @label @ttl`. Gives the live row of `@before` to `@owner`, and returns a new fencing token like
   * {@link acquire}. Wakes the first waiter where it can.
   */
  readonly transfer: Statement;
  /** A cheaper {@link acquire} that succeeds only while no key has waiters. */
  readonly acquireUnlessQueues?: Statement;
  /** Like {@link acquire}, for an owner with a ticket: only live tickets ahead of its own block it. */
  readonly acquireInTurn: Statement;
  /**
   * `@id @owner`. Returns one row: `now`; `owner`, `label`, `holders` and `remaining` of the live row (NULL if the key
   * is free); `ahead`, the number of live tickets before the owner's (all, if it has none); and `ticket`, the remaining
   * lifetime of its own ticket (NULL if it has none).
   */
  readonly readState: Statement;
  /**
   * `@id`. One row for the key, with `now`, `owner`, `label`, `holders` and `remaining` as in {@link readState}. Then
   * one row for each live ticket in queue order, with its `owner`, `remaining` and `holder_limit`.
   */
  readonly snapshot: Statement;
  /** Appends tickets to the queue in the given order, or renews them for `life` ms. A `limit` of 0 means unlimited. */
  enqueue(id: Buffer, tickets: readonly Ticket[], life: number): readonly BoundStatement[];
  /** Removes tickets, and wakes the next in the queue where it can. */
  dequeue(id: Buffer, owners: readonly string[]): BoundStatement;
  /** Whether {@link acquireInTurn} removes the ticket of an acquisition that wins. */
  readonly acquireDequeues: boolean;
  /**
   * `@id @owner`. Removes the owner's row, and wakes the first in the queue where it can. See
   * {@link LockDialect.wasLive}.
   */
  readonly release: Statement;
  /** `@id`. Like {@link release}, for any owner of a live row. */
  readonly forceRelease: Statement;
  /**
   * `@id`. Returns `now`, `owner`, `label`, `holders`, `age`, `remaining`, `waiters` and, if stored, `fence`; no row if
   * the key is free.
   */
  readonly inspect: Statement;
  /**
   * `@prefix @exclude @limit`. Like {@link inspect}, for the keys of a `ListRequest`, and with the column `key`.
   * `@exclude` may be empty.
   */
  readonly list: Statement;
  /** `@after @offset`. Skips `@offset` of the ids above `@after`, and returns the next as `last_id` (hex), if any. */
  readonly sweepRange: Statement;
  /** `@after @last @limit`. Deletes up to `@limit` expired rows with an id above `@after` and up to `@last`. */
  readonly sweepLocks: Statement;
  /** `@limit`. Deletes up to `@limit` expired tickets. Only waiting callers have live ones, so its scan is short. */
  readonly sweepTickets: Statement;
}

export interface HashedLease {
  readonly id: Buffer;
  readonly owner: string;
  /** The lease time in ms. */
  readonly ttl: number;
}

/** Identifies the row of an owner. */
export type HashedOwner = Pick<HashedLease, 'id' | 'owner'>;

export interface HashedAcquisition extends HashedLease {
  /** The key for display. It and the label have passed through `readableKey` and the `TextCodec`. */
  readonly key: string;
  readonly label: string;
}

/**
 * Acquisitions and releases of many distinct keys in one statement. Results are in the order of the input.
 *
 * These statements must not deadlock with any other of the table, and must not wait for a row for more than a moment.
 */
export interface LockBatches {
  /**
   * Does {@link LockStatements.acquire} for each key. Returns the fencing token, or `undefined` for an acquisition
   * that was refused.
   */
  acquire(run: RunSql, acquisitions: readonly HashedAcquisition[]): Promise<(bigint | undefined)[]>;
  /**
   * Does {@link LockStatements.release} for each key. Returns whether the row was live, or `undefined` if it is locked
   * and was skipped.
   */
  release(run: RunSql, rows: readonly HashedOwner[]): Promise<(boolean | undefined)[]>;
  /** Whether the server has rolled back a batch for a reason that may concern only one of its keys. */
  isKeyError(error: unknown): boolean;
}

export interface HashedJoin extends Pick<HashedAcquisition, 'id' | 'key' | 'label'> {
  /** Each `label` is JSON, and a `limit` of 0 means unlimited. */
  readonly joiners: readonly Joiner[];
}

/** Edits the column `holders` on the server, while the row is locked. */
export interface HolderDialect {
  /**
   * Does `LockTable.join`, and returns the first fencing token. Removes the tickets only if
   * {@link LockStatements.acquireDequeues} is set.
   */
  join(run: RunSql, join: HashedJoin): Promise<bigint | undefined>;
  /** Does `LockTable.update`. */
  update(run: RunSql, id: Buffer, updates: readonly HolderUpdate[]): Promise<string[]>;
}

/** The server-specific parts of a lock table. */
export interface LockDialect {
  readonly statements: LockStatements;
  readonly holders: HolderDialect;
  /** Absent where the server cannot keep one blocked key from holding up a batch. */
  readonly batches?: LockBatches;
  /** Returns the fencing token of a granted acquisition, or `undefined` for a refused one. */
  readFence(result: SqlResult): bigint | undefined;
  /** Whether `release` or `forceRelease` found the row, and the row was live. */
  wasLive(result: SqlResult): boolean;
  /** Removes the owner's ticket and row, without waiting for the row of another owner. */
  abandon(run: RunSql, owner: HashedOwner): Promise<void>;
  /** Extends the leases that are still live and still belong to their owners. Skips locked rows, as `unknown`. */
  renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals>;
  /**
   * Waits for the row of a lease, and returns whether it was extended. Needed where a refused acquisition also locks
   * the row.
   */
  renewWaiting?(run: RunSql, lease: HashedLease): Promise<boolean>;
}
