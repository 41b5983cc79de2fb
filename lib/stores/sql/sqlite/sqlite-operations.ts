import type { HolderInfo, ListedKey, ListRequest, StoreInspection } from '../../../core/contract/index.js';
import type { LockTables } from '../../../sql/table-names.js';
import type { Lease } from '../../common/lease-hold.js';
import {
  renewalsOf,
  type Claim,
  type ClaimResult,
  type KeySnapshot,
  type Renewals,
  type Swap,
  type Ticket,
} from '../table/lock-table.js';
import { holderOf, inspectShared, isSharedRow } from '../table/shared-locks.js';
import { hostClock } from './host-clock.js';
import type { SqliteDatabase, SqliteStatement } from './sqlite-driver.js';
import { sqlOf, type StatementName } from './sqlite-sql.js';

interface StateRow {
  readonly owner: string | null;
  readonly label: string;
  readonly fence: number;
  readonly remaining: number;
  readonly head: string | null;
}

interface HeldRow extends StateRow {
  readonly key: string;
  readonly owner: string;
  readonly age: number;
  readonly waiters: number;
}

interface OwnTicket {
  readonly remaining: number;
  readonly ahead: number;
}

type Statements = Record<StatementName, SqliteStatement>;

// Limits how long one sweep blocks the event loop and other writers.
const SWEEP_LIMIT = 500;

/**
 * The operations of a `LockTable` on one open database. All are synchronous and take tens of microseconds. If the
 * database is busy, they throw without changing anything.
 */
export class SqliteOperations {
  readonly #now: () => number;
  readonly #statements: Statements;

  /** @param transaction see {@link transactionsOf} */
  constructor(
    readonly database: SqliteDatabase,
    tables: LockTables,
    private readonly transaction: Transaction,
  ) {
    this.#now = hostClock(database, tables);
    const sql = Object.entries(sqlOf(tables)).map(([name, text]) => [name, plain(database.prepare(text))]);
    this.#statements = Object.fromEntries(sql) as Statements;
  }

  claim({ key, owner, label, ttl }: Claim, ticketLife: number | undefined): ClaimResult {
    // Read on each retry, so that the lease is measured from the successful attempt.
    const start = performance.now();
    return this.transaction(() => {
      const { readState, ticket, nextFence, grant, renew, enqueue, dequeue } = this.#statements;
      const now = this.#now();
      const seen = readState.get({ key, now }) as StateRow;
      if (seen.owner === owner) {
        // The owner is retrying a claim that has already been granted.
        renew.run({ key, owner, ttl, now });
        dequeue.run({ owner });
        return { granted: true, start, fence: BigInt(seen.fence) };
      }
      if (isFreeFor(owner, seen)) {
        // Uses all(), because get() stops after the first row and would hide an error in the statement's last step.
        const [{ last }] = nextFence.all({ now, tokens: 1 }) as [{ last: number }];
        grant.run({ key, owner, label, fence: last, ttl, now });
        if (seen.head === owner) dequeue.run({ owner });
        return { granted: true, start, fence: BigInt(last) };
      }
      if (ticketLife !== undefined) enqueue.run({ key, owner, limit: 1, life: ticketLife, now });
      const mine = ticket.get({ owner, now }) as OwnTicket | undefined;
      return { granted: false, holder: holderIn(seen, now), ahead: mine?.ahead ?? 0 };
    });
  }

  snapshot(key: string): KeySnapshot {
    const now = this.#now();
    // The queue first: a waiter that is admitted between the two reads must be in at least one of them.
    const tickets = this.#statements.queue.all({ key, now }) as KeySnapshot['queue'];
    const { owner, label, remaining } = this.#statements.readState.get({ key, now }) as StateRow;
    const queue = tickets.map((ticket) => ({ ...ticket, limit: ticket.limit || Infinity }));
    return { now, owner: owner ?? undefined, label, remaining, queue };
  }

  enqueue(key: string, tickets: readonly Ticket[], life: number): void {
    this.transaction(() => {
      const now = this.#now();
      for (const { owner, limit } of tickets) {
        this.#statements.enqueue.run({ key, owner, limit: limit === Infinity ? 0 : limit, life, now });
      }
    });
  }

  dequeue(owners: readonly string[]): void {
    this.transaction(() => {
      for (const owner of owners) this.#statements.dequeue.run({ owner });
    });
  }

  replace({ before, next: { key, owner, label, ttl }, tokens }: Swap): bigint | undefined {
    return this.transaction(() => {
      const now = this.#now();
      const seen = this.#statements.readState.get({ key, now }) as StateRow;
      if ((seen.owner ?? undefined) !== before) return undefined;
      const [{ last }] = this.#statements.nextFence.all({ now, tokens }) as [{ last: number }];
      this.#statements.grant.run({ key, owner, label, fence: last, ttl, now });
      return BigInt(last);
    });
  }

  /** Works like {@link claim} for a queued owner, but writes only to acquire the key or renew the ticket. */
  poll(claim: Claim, ticketLife: number): ClaimResult {
    const { readState, ticket } = this.#statements;
    const now = this.#now();
    const seen = readState.get({ key: claim.key, now }) as StateRow;
    const mine = ticket.get({ owner: claim.owner, now }) as OwnTicket | undefined;
    const fresh = mine !== undefined && mine.remaining > (ticketLife * 2) / 3;
    if (!fresh || seen.owner === claim.owner || isFreeFor(claim.owner, seen)) return this.claim(claim, ticketLife);
    return { granted: false, holder: holderIn(seen, now), ahead: mine.ahead };
  }

  release(key: string, owner: string): boolean {
    return this.#statements.release.run({ key, owner, now: this.#now() }).changes > 0;
  }

  abandon(key: string, owner: string): void {
    this.transaction(() => {
      this.#statements.dequeue.run({ owner });
      this.#statements.remove.run({ key, owner });
    });
  }

  renew(leases: readonly Lease[]): Renewals {
    const { renew } = this.#statements;
    const isLive = (lease: Lease): boolean => renew.run({ ...lease, now: this.#now() }).changes > 0;
    return this.transaction(() => renewalsOf(leases.filter(isLive).map(({ owner }) => owner)));
  }

  inspect(key: string): StoreInspection | undefined {
    const now = this.#now();
    const row = this.#statements.inspect.get({ key, now }) as HeldRow | undefined;
    return row && inspectionOf(row, now);
  }

  list({ prefix, exclude = '', limit }: ListRequest): ListedKey[] {
    const now = this.#now();
    const rows = this.#statements.list.all({ prefix, exclude, limit, now }) as HeldRow[];
    return rows.flatMap((row) => {
      const found = inspectionOf(row, now);
      return found ? { ...found, key: row.key } : [];
    });
  }

  forceRelease(key: string): boolean {
    return this.#statements.forceRelease.run({ key, now: this.#now() }).changes > 0;
  }

  sweep(): boolean {
    return this.transaction(() => {
      const { sweepLocks, sweepTickets } = this.#statements;
      const now = this.#now();
      const swept = [sweepLocks, sweepTickets].map((sweep) => sweep.run({ limit: SWEEP_LIMIT, now }).changes);
      return swept.some((count) => count >= SWEEP_LIMIT);
    });
  }
}

type Transaction = <T>(work: () => T) => T;

/** Returns a function that runs its callback in a transaction, and rolls back if the callback throws. */
export function transactionsOf(database: SqliteDatabase): Transaction {
  // IMMEDIATE, because upgrading a read transaction to a write transaction can fail.
  const begin = database.prepare('BEGIN IMMEDIATE');
  const commit = database.prepare('COMMIT');
  const rollback = database.prepare('ROLLBACK');
  return (work) => {
    begin.run({});
    try {
      const result = work();
      commit.run({});
      return result;
    } catch (error) {
      try {
        rollback.run({});
      } catch {
        // Some errors roll back automatically. The original error is the one to report.
      }
      throw error;
    }
  };
}

/** Makes a statement return object rows and plain numbers, whatever the database's defaults. */
export function plain(statement: SqliteStatement): SqliteStatement {
  statement.safeIntegers?.(false);
  statement.setReadBigInts?.(false);
  statement.setReturnArrays?.(false);
  return statement;
}

function isFreeFor(owner: string, { owner: holder, head }: StateRow): boolean {
  return holder === null && (head === null || head === owner);
}

function holderIn(seen: StateRow, now: number): HolderInfo | undefined {
  const { owner, label, remaining } = seen;
  return holderOf({ owner: owner ?? undefined, label, remaining, now });
}

function inspectionOf(
  { owner, label, age, remaining, waiters, fence }: HeldRow,
  now: number,
): StoreInspection | undefined {
  if (isSharedRow({ owner })) return inspectShared({ owner, label, now }, waiters);
  return { owner, label, age, remaining, waiters, fence: BigInt(fence) };
}
