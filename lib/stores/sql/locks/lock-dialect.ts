import { readBoolean, readText } from '../../../sql-access/results.js';
import type { BoundStatement, RunSql, SqlResult, Statement } from '../statement.js';
import type { HolderUpdate, Joiner, Renewals, Ticket } from './lock-table.js';

/**
 * The statements of a lock table. Each runs in autocommit mode on the server's clock, and all times are in ms. `@id` is
 * the `keyHash`, and `@key` is only for display.
 */
export interface LockStatements {
  /**
   * `@id @key @owner @label @ttl`. Inserts the row or takes over an expired one, unless another owner has a live
   * ticket, and returns a fencing token that exceeds those of all earlier holders. The owner's own live row is granted
   * again regardless of tickets.
   */
  readonly acquire: Statement;
  /**
   * `@id @before @owner @label @ttl`. Gives the live row to a new owner with a new token, and wakes the first waiter if
   * possible.
   */
  readonly transfer: Statement;
  /** A cheaper {@link acquire} that succeeds only while no key has waiters. */
  readonly acquireUnlessQueues?: Statement;
  /** Like {@link acquire}, but only tickets ahead of the owner's block it. */
  readonly acquireInTurn: Statement;
  /** `@id @owner`. Returns one row with the fields of `KeyState`. */
  readonly readState: Statement;
  /** `@id`. Returns a `KeyRow`, and then the `owner`, `remaining` and `holder_limit` of each live ticket in order. */
  readonly snapshot: Statement;
  /** Appends or renews tickets, in order. A `limit` of 0 means unlimited. */
  enqueue(id: Buffer, tickets: readonly Ticket[], life: number): readonly BoundStatement[];
  dequeue(id: Buffer, owners: readonly string[]): BoundStatement;
  /** Whether {@link acquireInTurn} removes the winner's ticket. */
  readonly acquireDequeues: boolean;
  /** `@id @owner`. Removes the owner's row, and wakes the first waiter if possible. */
  readonly release: Statement;
  /** `@id`. Like {@link release}, for any owner. */
  readonly forceRelease: Statement;
  /** `@id`. Returns a `KeyRow` with `age`, `waiters` and, if stored, `fence`; no row if the key is free. */
  readonly inspect: Statement;
  /** `@prefix @exclude @limit`. Like {@link inspect}, with the column `key`. `@exclude` may be empty. */
  readonly list: Statement;
  /** `@after @offset`. Returns the id at `@offset` above `@after` as `last_id` (hex), if any. */
  readonly sweepRange: Statement;
  /** `@after @last @limit`. Deletes expired rows in that range of ids. */
  readonly sweepLocks: Statement;
  /** `@limit`. Deletes expired tickets. Few are live, so the scan is short. */
  readonly sweepTickets: Statement;
}

export interface HashedLease {
  readonly id: Buffer;
  readonly owner: string;
  readonly ttl: number;
}

export type HashedOwner = Pick<HashedLease, 'id' | 'owner'>;

export interface HashedAcquisition extends HashedLease {
  /** The key for display. It and the label are already encoded. */
  readonly key: string;
  readonly label: string;
}

/**
 * Acquires or releases many distinct keys at once, with results in the order of the input. A batch must neither
 * deadlock with another statement nor wait long for a row.
 */
export interface LockBatches {
  /** Returns the fencing tokens, with `undefined` for a refusal. */
  acquire(run: RunSql, acquisitions: readonly HashedAcquisition[]): Promise<(bigint | undefined)[]>;
  /** Returns whether each row was live, or `undefined` if it was locked and skipped. */
  release(run: RunSql, rows: readonly HashedOwner[]): Promise<(boolean | undefined)[]>;
  /** Whether a batch was rolled back for a reason that may concern only one key. */
  isKeyError(error: unknown): boolean;
}

export interface HashedJoin extends Pick<HashedAcquisition, 'id' | 'key' | 'label'> {
  /** Each `label` is JSON, and a `limit` of 0 means unlimited. */
  readonly joiners: readonly Joiner[];
}

/** Edits the column `holders` on the server, while the row is locked. */
export interface HolderDialect {
  /** Returns the first fencing token. Removes the tickets only if {@link LockStatements.acquireDequeues} is set. */
  join(run: RunSql, join: HashedJoin): Promise<bigint | undefined>;
  update(run: RunSql, id: Buffer, updates: readonly HolderUpdate[]): Promise<string[]>;
}

/** The server-specific parts of a lock table. */
export interface LockDialect {
  readonly statements: LockStatements;
  readonly holders: HolderDialect;
  /** Absent where the server cannot keep one blocked key from holding up a batch. */
  readonly batches?: LockBatches;
  /** Returns `undefined` for a refused acquisition. */
  readFence(result: SqlResult): bigint | undefined;
  /** Reads the result of `release` or `forceRelease`. */
  wasLive(result: SqlResult): boolean;
  /** Removes the owner's ticket and row, without waiting for the row of another owner. */
  abandon(run: RunSql, owner: HashedOwner): Promise<void>;
  /** Extends only leases that are live and still have their owner. Skips locked rows, which count as `unknown`. */
  renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals>;
  /** Renews one lease, and waits for its row. Needed where a refused acquisition also locks the row. */
  renewWaiting?(run: RunSql, lease: HashedLease): Promise<boolean>;
}

/** Reads a row for each live lease, whose `renewed` is false if the lease was locked and skipped. */
export function readRenewals(rows: SqlResult['rows']): Renewals {
  const outcomeOf = (renewed: unknown) => (readBoolean(renewed, 'renewed') ? 'renewed' : 'unknown');
  return new Map(rows.map(({ owner, renewed }) => [readText(owner, 'owner'), outcomeOf(renewed)]));
}
