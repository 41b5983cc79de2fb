import type { ListedKey, ListRequest, StoreInspection } from '../../../core/contract/index.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { holdersIn } from '../../common/holder-limit.js';
import type { LeaseRequest } from '../../common/lease-hold.js';
import {
  formatHolders,
  holderOf,
  inspectShared,
  liveHolders,
  newVersion,
  storedLimit,
  type Holder,
} from '../locks/holder-list.js';
import type {
  Acquisition,
  AttemptResult,
  Grant,
  HolderUpdate,
  Joiner,
  KeyRow,
  KeySnapshot,
  Renewals,
  Ticket,
} from '../locks/lock-table.js';
import { hasLockBacklog, SWEEP_LIMIT } from '../sweeper.js';
import { hostClock } from './host-clock.js';
import { prepareAll, type Transaction } from './sqlite-connection.js';
import type { SqliteDatabase, SqliteStatement } from './sqlite-driver.js';

interface StateRow {
  readonly owner: string | null;
  readonly label: string;
  readonly holders: string | null;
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

type Statements = Record<keyof ReturnType<typeof lockStatements>, SqliteStatement>;

/** The synchronous operations of a `LockTable`. If the database is busy, they throw without changing anything. */
export class SqliteTable {
  readonly #now: () => number;
  readonly #statements: Statements;
  #sweptUpTo = '';

  constructor(
    database: SqliteDatabase,
    tables: LockTables,
    private readonly transaction: Transaction,
  ) {
    this.#now = hostClock(database, tables.clock, [tables.lock, tables.waiter]);
    this.#statements = prepareAll(database, lockStatements(tables));
  }

  acquire({ key, owner, label, ttl }: Acquisition, ticketLife: number | undefined): AttemptResult {
    // Read on each retry, so that the lease is measured from the successful attempt.
    const start = performance.now();
    return this.transaction(() => {
      const { readState, ticket, nextFence, grant, renew, enqueue, dequeue } = this.#statements;
      const now = this.#now();
      const seen = readState.get({ key, now }) as StateRow;
      if (seen.owner === owner) {
        // The owner is retrying an acquisition that has already been granted.
        renew.run({ key, owner, ttl, now });
        dequeue.run({ owner });
        return { granted: true, start, fence: BigInt(seen.fence) };
      }
      if (isFreeFor(owner, seen)) {
        // Uses all(), because get() stops after the first row and would hide an error in the statement's last step.
        const [{ last }] = nextFence.all({ now, tokens: 1 }) as [{ last: number }];
        grant.run({ key, owner, label, holders: null, fence: last, ttl, now });
        if (seen.head === owner) dequeue.run({ owner });
        return { granted: true, start, fence: BigInt(last) };
      }
      if (ticketLife !== undefined) enqueue.run({ key, owner, limit: 1, life: ticketLife, now });
      const mine = ticket.get({ owner, now }) as OwnTicket | undefined;
      return { granted: false, holder: holderOf(keyRowOf(seen, now)), ahead: mine?.ahead ?? 0 };
    });
  }

  snapshot(key: string): KeySnapshot {
    const now = this.#now();
    // The queue first: a waiter that is admitted between the two reads must be in at least one of them.
    const tickets = this.#statements.queue.all({ key, now }) as KeySnapshot['queue'];
    const seen = this.#statements.readState.get({ key, now }) as StateRow;
    const queue = tickets.map((ticket) => ({ ...ticket, limit: ticket.limit || Infinity }));
    return { ...keyRowOf(seen, now), queue };
  }

  enqueue(key: string, tickets: readonly Ticket[], life: number): void {
    this.transaction(() => {
      const now = this.#now();
      for (const { owner, limit } of tickets) {
        this.#statements.enqueue.run({ key, owner, limit: storedLimit(limit), life, now });
      }
    });
  }

  dequeue(owners: readonly string[]): void {
    this.transaction(() => {
      for (const owner of owners) this.#statements.dequeue.run({ owner });
    });
  }

  transfer(before: string, { key, owner, label, ttl }: Acquisition): bigint | undefined {
    return this.transaction(() => {
      const now = this.#now();
      const seen = this.#statements.readState.get({ key, now }) as StateRow;
      if (seen.owner !== before) return undefined;
      const [{ last }] = this.#statements.nextFence.all({ now, tokens: 1 }) as [{ last: number }];
      this.#statements.grant.run({ key, owner, label, holders: null, fence: last, ttl, now });
      return BigInt(last);
    });
  }

  join(key: string, joiners: readonly Joiner[]): Grant | undefined {
    const start = performance.now();
    return this.transaction(() => {
      const { readState, nextFence, dequeue } = this.#statements;
      const now = this.#now();
      const seen = readState.get({ key, now }) as StateRow;
      if (seen.owner !== null && seen.holders === null) return undefined;
      const byOwner = new Map(liveHolders(keyRowOf(seen, now)).map((holder) => [holder.owner, holder]));
      for (const { owner, limit, label, ttl } of joiners)
        byOwner.set(owner, { owner, limit, label, since: now, until: now + ttl });
      const holders = [...byOwner.values()];
      if (holdersIn(holders.map(({ limit }) => limit)) < holders.length) return undefined;
      const [{ last }] = nextFence.all({ now, tokens: joiners.length }) as [{ last: number }];
      this.#writeHolders(key, holders, last, now);
      for (const { owner, hasTicket } of joiners) if (hasTicket) dequeue.run({ owner });
      return { granted: true, start, fence: BigInt(last - joiners.length + 1) };
    });
  }

  update(key: string, updates: readonly HolderUpdate[]): ReadonlySet<string> {
    return this.transaction(() => {
      const now = this.#now();
      const seen = this.#statements.readState.get({ key, now }) as StateRow;
      const byOwner = new Map(liveHolders(keyRowOf(seen, now)).map((holder) => [holder.owner, holder]));
      const found = new Set<string>();
      for (const { owner, ttl } of updates) {
        const holder = byOwner.get(owner);
        if (holder === undefined) continue;
        found.add(owner);
        if (ttl === undefined) byOwner.delete(owner);
        else byOwner.set(owner, { ...holder, until: now + ttl });
      }
      if (found.size > 0) this.#writeHolders(key, [...byOwner.values()], seen.fence, now);
      return found;
    });
  }

  /** Like {@link acquire}, but writes only to take the key or renew the ticket. */
  poll(acquisition: Acquisition, ticketLife: number): AttemptResult {
    const { readState, ticket } = this.#statements;
    const now = this.#now();
    const seen = readState.get({ key: acquisition.key, now }) as StateRow;
    const mine = ticket.get({ owner: acquisition.owner, now }) as OwnTicket | undefined;
    const fresh = mine !== undefined && mine.remaining > (ticketLife * 2) / 3;
    if (!fresh || seen.owner === acquisition.owner || isFreeFor(acquisition.owner, seen))
      return this.acquire(acquisition, ticketLife);
    return { granted: false, holder: holderOf(keyRowOf(seen, now)), ahead: mine.ahead };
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

  renew(leases: readonly LeaseRequest[]): Renewals {
    const { renew } = this.#statements;
    const isLive = (lease: LeaseRequest): boolean => renew.run({ ...lease, now: this.#now() }).changes > 0;
    return this.transaction(() => new Map(leases.filter(isLive).map(({ owner }) => [owner, 'renewed'])));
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
      const { sweepRange, sweepLocks, sweepTickets } = this.#statements;
      const now = this.#now();
      const after = this.#sweptUpTo;
      const end = sweepRange.get({ after, offset: SWEEP_LIMIT - 1 }) as { key: string } | undefined;
      this.#sweptUpTo = end?.key ?? '';
      const locks = sweepLocks.run({ after, last: end?.key ?? null, now });
      const tickets = sweepTickets.run({ limit: SWEEP_LIMIT, now });
      return hasLockBacklog(Number(locks.changes), Number(tickets.changes));
    });
  }

  #writeHolders(key: string, holders: readonly Holder[], fence: number, now: number): void {
    const [oldest] = holders;
    if (oldest === undefined) {
      this.#statements.forceRelease.run({ key, now });
      return;
    }
    const ttl = Math.max(...holders.map(({ until }) => until)) - now;
    const owner = newVersion();
    this.#statements.grant.run({ key, owner, label: oldest.label, holders: formatHolders(holders), fence, ttl, now });
  }
}

function isFreeFor(owner: string, { owner: holder, head }: StateRow): boolean {
  return holder === null && (head === null || head === owner);
}

function keyRowOf({ owner, label, holders, remaining }: StateRow, now: number): KeyRow {
  return { now, owner: owner ?? undefined, label, holders: holders ?? undefined, remaining };
}

function inspectionOf(
  { owner, label, holders, age, remaining, waiters, fence }: HeldRow,
  now: number,
): StoreInspection | undefined {
  if (holders !== null) return inspectShared({ holders, now, label, remaining }, waiters);
  return { owner, label, age, remaining, waiters, fence: BigInt(fence) };
}

/** All times, including `@now`, are in ms on the host clock. */
function lockStatements({ lock, waiter, fence }: LockTables) {
  const inspection = `
    SELECT held.key, held.owner, held.label, held.holders, held.fence, @now - held.acquired_at AS age,
      held.expires_at - @now AS remaining, (
      SELECT COUNT(*) FROM "${waiter}" AS queued WHERE queued.key = held.key AND queued.expires_at > @now
    ) AS waiters
    FROM "${lock}" AS held WHERE held.expires_at > @now`;
  return {
    /** Always selects one row. */
    readState: `
      SELECT held.owner, held.label, held.holders, held.fence, held.expires_at - clock.now AS remaining, (
        SELECT queued.owner FROM "${waiter}" AS queued
        WHERE queued.key = @key AND queued.expires_at > clock.now ORDER BY queued.ticket LIMIT 1
      ) AS head
      FROM (SELECT CAST(@now AS INTEGER) AS now) AS clock
      LEFT JOIN "${lock}" AS held ON held.key = @key AND held.expires_at > clock.now`,

    ticket: `
      SELECT mine.expires_at - @now AS remaining, (
        SELECT COUNT(*) FROM "${waiter}" AS queued
        WHERE queued.key = mine.key AND queued.ticket < mine.ticket AND queued.expires_at > @now
      ) AS ahead
      FROM "${waiter}" AS mine WHERE mine.owner = @owner`,

    queue: `
      SELECT owner, holder_limit AS "limit", expires_at - @now AS remaining FROM "${waiter}"
      WHERE key = @key AND expires_at > @now ORDER BY ticket`,

    enqueue: `
      INSERT INTO "${waiter}" (key, owner, holder_limit, expires_at) VALUES (@key, @owner, @limit, @now + @life)
      ON CONFLICT (owner) DO UPDATE SET expires_at = excluded.expires_at`,

    dequeue: `DELETE FROM "${waiter}" WHERE owner = @owner`,

    /** Returns the last of `@tokens` tokens. They follow the clock, so they increase even after lost commits. */
    nextFence: `
      INSERT INTO "${fence}" (id, last) VALUES (1, @now * 1000 + @tokens - 1)
      ON CONFLICT (id) DO UPDATE SET last = MAX(last + @tokens, excluded.last) RETURNING last`,

    grant: `
      INSERT OR REPLACE INTO "${lock}" (key, owner, label, holders, fence, acquired_at, expires_at)
      VALUES (@key, @owner, @label, @holders, @fence, @now, @now + @ttl)`,

    renew: `UPDATE "${lock}" SET expires_at = @now + @ttl WHERE key = @key AND owner = @owner AND expires_at > @now`,

    // An expired row counts as released, even though it still exists.
    release: `DELETE FROM "${lock}" WHERE key = @key AND owner = @owner AND expires_at > @now`,

    remove: `DELETE FROM "${lock}" WHERE key = @key AND owner = @owner`,

    forceRelease: `DELETE FROM "${lock}" WHERE key = @key AND expires_at > @now`,

    inspect: `${inspection} AND held.key = @key`,
    list: `${inspection} AND substr(held.key, 1, length(@prefix)) = @prefix
      AND (@exclude = '' OR substr(held.key, 1, length(@exclude)) <> @exclude) LIMIT @limit`,

    sweepRange: `SELECT key FROM "${lock}" WHERE key > @after ORDER BY key LIMIT 1 OFFSET @offset`,

    // A blob sorts after every text.
    sweepLocks: `DELETE FROM "${lock}" WHERE key > @after AND key <= COALESCE(@last, X'00') AND expires_at <= @now`,

    sweepTickets: `
      DELETE FROM "${waiter}" WHERE ticket IN (SELECT ticket FROM "${waiter}" WHERE expires_at <= @now LIMIT @limit)`,
  };
}
