import {
  bytes,
  CLOCK,
  deleteUnlocked,
  EPOCH,
  later,
  milliseconds,
  NOW,
  ON_PRIMARY,
  placeholders,
  TOKEN_ROWS,
  WITHOUT_SAFE_UPDATES,
} from '../../../sql-access/mysql-fragments.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import {
  readRenewals,
  type HashedLease,
  type HashedOwner,
  type LockDialect,
  type LockStatements,
} from '../locks/lock-dialect.js';
import type { Renewals } from '../locks/lock-table.js';
import { bind, statement, type RunSql, type SqlResult, type Statement } from '../statement.js';
import { idsAndOwners, MysqlBatches, ownedBy } from './mysql-batches.js';
import { MysqlHolders } from './mysql-holders.js';
import { LABEL, leaseRow, placeholderRow, upsert } from './mysql-upsert.js';

const sql = (source: string): Statement => statement('question', source);

const HOLDER = `held.owner, ${bytes('held.label')} AS label, ${bytes('held.holders')} AS holders`;

/** The lock table on MySQL and MariaDB. */
export class MysqlLocks implements LockDialect {
  readonly statements: LockStatements;
  readonly batches: MysqlBatches;
  readonly holders: MysqlHolders;

  constructor(
    private readonly names: LockTables,
    prepared: Set<string>,
  ) {
    this.statements = lockStatements(names);
    this.batches = new MysqlBatches(names);
    this.holders = new MysqlHolders(names);
    const { acquireUnlessQueues, acquire, release } = this.statements;
    for (const each of [acquireUnlessQueues, acquire, release]) if (each) prepared.add(each.text);
  }

  readFence({ insertId }: SqlResult): bigint | undefined {
    return insertId === 0n ? undefined : insertId;
  }

  wasLive({ changes }: SqlResult): boolean {
    return changes > 0;
  }

  async abandon(run: RunSql, { id, owner }: HashedOwner): Promise<void> {
    const { lock, waiter } = this.names;
    const row = `${lock} WHERE ${ON_PRIMARY} AND id = ? AND owner IN (?, '')`;
    await run(`DELETE FROM ${waiter} WHERE owner = ?`, [owner]);
    // A DELETE would also wait for the row of another owner.
    const { rows } = await run(`SELECT 1 AS found FROM ${row}`, [id, owner]);
    if (rows.length > 0) await run(`DELETE FROM ${row}`, [id, owner]);
  }

  async renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals> {
    const renewals = new Map<string, 'renewed' | 'unknown'>();
    for (const [ttl, group] of Map.groupBy(leases, ({ ttl }) => ttl)) {
      for (const [owner, outcome] of await this.#renewUnlocked(run, group, ttl)) renewals.set(owner, outcome);
    }
    return renewals;
  }

  async renewWaiting(run: RunSql, { id, owner, ttl }: HashedLease): Promise<boolean> {
    const { changes } = await run(
      `UPDATE ${this.names.lock} SET expires_at = ${later('?')} ` +
        `WHERE ${ON_PRIMARY} AND id = ? AND owner = ? AND expires_at > ${NOW}`,
      [ttl, id, owner],
    );
    return changes > 0;
  }

  async #renewUnlocked(run: RunSql, leases: readonly HashedLease[], ttl: number): Promise<Renewals> {
    const table = this.names.lock;
    const live = `${ownedBy(leases)} AND expires_at > ${NOW}`;
    const which = idsAndOwners(leases);
    // The insert id carries the new expiry, which tells renewed rows from skipped ones.
    const { changes, insertId: expiry } = await run(
      `${WITHOUT_SAFE_UPDATES} UPDATE (SELECT id FROM ${table} AS scanned FORCE INDEX (PRIMARY) WHERE ${live} ` +
        // Without a limit, MySQL merges the subquery into the update, which waits for locked rows.
        `LIMIT ${leases.length} FOR UPDATE SKIP LOCKED) AS unlocked ` +
        `STRAIGHT_JOIN ${table} AS held FORCE INDEX (PRIMARY) ON held.id = unlocked.id ` +
        `SET held.expires_at = ${EPOCH} + INTERVAL LAST_INSERT_ID(${CLOCK} + ? * 1000) MICROSECOND`,
      [...which, ttl],
    );
    if (changes === leases.length) return new Map(leases.map(({ owner }) => [owner, 'renewed']));
    const { rows } = await run(
      `SELECT owner, expires_at = ${EPOCH} + INTERVAL ? MICROSECOND AS renewed FROM ${table} WHERE ${live}`,
      [expiry ?? 0n, ...which],
    );
    return readRenewals(rows);
  }
}

function lockStatements(tables: LockTables): LockStatements {
  const { lock, waiter, queued } = tables;
  const ownTicket = `(SELECT own.ticket FROM ${waiter} AS own WHERE own.owner = @owner)`;
  // An owner without a ticket ranks behind all existing tickets.
  const nobodyAhead = (blocks: string): string => `NOT EXISTS (
    SELECT 1 FROM ${waiter} AS queued WHERE queued.id = @id AND queued.expires_at > ${NOW} AND ${blocks}
  )`;
  const aheadOfOwn = `queued.ticket < COALESCE(${ownTicket}, 18446744073709551615)`;
  /** A holder that has just joined still has its ticket, but is no waiter. */
  const inspection = (condition: string): string => `
      SELECT ${bytes('held.lock_key')} AS \`key\`, ${HOLDER}, held.fence, ${milliseconds('held.acquired_at', NOW)} AS age,
        ${milliseconds(NOW, 'held.expires_at')} AS remaining, ${CLOCK} DIV 1000 AS now, (
          SELECT COUNT(*) FROM ${waiter} AS queued WHERE queued.id = held.id AND queued.expires_at > ${NOW}
            AND COALESCE(LOCATE(${bytes('queued.owner')}, ${bytes('held.holders')}), 0) = 0
        ) AS waiters
      FROM ${lock} AS held WHERE ${ON_PRIMARY} AND ${condition} AND held.expires_at > ${NOW}`;
  // Twice a ticket's lifetime, so that not every ticket renewal has to write this row.
  const announceQueue = sql(
    `INSERT INTO ${queued} (id, queued_until) VALUES (1, ${later('2 * @life')})
    ON DUPLICATE KEY UPDATE queued_until = IF(queued_until < ${later('@life')}, VALUES(queued_until), queued_until)`,
  );
  const tokenFloor = `GREATEST(${TOKEN_ROWS.floor}, held.fence)`;
  return {
    // Cheaper than reading the tickets. MAX() avoids a primary key lookup, for which MariaDB would lock that row before
    // the key's row.
    acquireUnlessQueues: acquire(tables, `COALESCE((SELECT MAX(queued_until) FROM ${queued}) < ${NOW}, TRUE)`),
    acquire: acquire(tables, nobodyAhead('queued.owner <> @owner')),
    acquireInTurn: acquire(tables, nobodyAhead(aheadOfOwn)),
    // The SELECT locks the existing row, so this INSERT always updates it.
    transfer: sql(`
      INSERT INTO ${lock} (id, fence, lock_key, label, holders, owner, acquired_at, expires_at)
      SELECT @id, IF(steps.step = 1, ${tokenFloor}, ${TOKEN_ROWS.next}), '', ${LABEL}, NULL,
        @owner, ${NOW}, ${later('@ttl')}
      FROM ${lock} AS held JOIN (SELECT 1 AS step UNION ALL SELECT 2) AS steps
      WHERE ${ON_PRIMARY} AND held.id = @id AND held.owner = @before AND held.expires_at > ${NOW}
      ORDER BY steps.step
      FOR UPDATE
      ON DUPLICATE KEY UPDATE fence = LAST_INSERT_ID(VALUES(fence)), label = VALUES(label), holders = VALUES(holders),
        owner = VALUES(owner), expires_at = VALUES(expires_at)`),

    readState: sql(`
      SELECT ${CLOCK} DIV 1000 AS now, ${HOLDER}, ${milliseconds(NOW, 'held.expires_at')} AS remaining, (
        SELECT COUNT(*) FROM ${waiter} AS queued
        WHERE queued.id = @id AND queued.expires_at > ${NOW} AND ${aheadOfOwn}
      ) AS ahead, (
        SELECT ${milliseconds(NOW, 'mine.expires_at')} FROM ${waiter} AS mine
        WHERE mine.owner = @owner AND mine.expires_at > ${NOW}
      ) AS ticket
      FROM (SELECT 1) AS one LEFT JOIN ${lock} AS held ON held.id = @id AND held.expires_at > ${NOW}
      WHERE ${ON_PRIMARY}`),

    snapshot: sql(`
      SELECT 0 AS ticket, ${CLOCK} DIV 1000 AS now, ${HOLDER},
        ${milliseconds(NOW, 'held.expires_at')} AS remaining, NULL AS holder_limit
      FROM (SELECT 1) AS one LEFT JOIN ${lock} AS held ON held.id = @id AND held.expires_at > ${NOW}
      WHERE ${ON_PRIMARY}
      UNION ALL
      SELECT ticket, NULL, owner, NULL, NULL, ${milliseconds(NOW, 'expires_at')}, holder_limit
      FROM ${waiter} WHERE ${ON_PRIMARY} AND id = @id AND expires_at > ${NOW}
      ORDER BY ticket`),

    enqueue: (id, tickets, life) => [
      // First, so that no acquisition misses a ticket.
      bind(announceQueue, { life }),
      {
        text:
          `INSERT INTO ${waiter} (id, owner, holder_limit, expires_at) ` +
          `VALUES ${tickets.map(() => `(?, ?, ?, ${later('?')})`).join(', ')} ` +
          'ON DUPLICATE KEY UPDATE expires_at = VALUES(expires_at)',
        params: tickets.flatMap(({ owner, limit }) => [id, owner, limit, life]),
      },
    ],
    dequeue: (_id, owners) => ({
      text: `DELETE FROM ${waiter} WHERE owner IN (${placeholders(owners)})`,
      params: owners,
    }),
    acquireDequeues: false,

    // An expired row counts as released, even though it still exists.
    release: sql(`DELETE FROM ${lock} WHERE ${ON_PRIMARY} AND id = @id AND owner = @owner AND expires_at > ${NOW}`),
    forceRelease: sql(`DELETE FROM ${lock} WHERE ${ON_PRIMARY} AND id = @id AND expires_at > ${NOW}`),

    inspect: sql(inspection('held.id = @id')),
    // Compares bytes, because the column's collation ignores case and accents.
    list: sql(
      `${inspection(`HEX(held.lock_key) LIKE CONCAT(HEX(@prefix), '%')
      AND (LENGTH(@exclude) = 0 OR HEX(held.lock_key) NOT LIKE CONCAT(HEX(@exclude), '%'))`)} LIMIT @limit`,
    ),

    sweepRange: sql(
      `SELECT HEX(id) AS last_id FROM ${lock} WHERE ${ON_PRIMARY} AND id > @after ORDER BY id LIMIT 1 OFFSET @offset`,
    ),
    // A sweep must not wait for one row while it has locked others.
    sweepLocks: sql(deleteUnlocked(lock, 'id', `id > @after AND id <= @last AND expires_at <= ${NOW}`, '@limit')),
    sweepTickets: sql(deleteUnlocked(waiter, 'ticket', `expires_at <= ${NOW}`, '@limit')),
  };
}

/** The insert id is the fencing token, or 0 if refused. The current holder gets its own token again. */
function acquire({ lock }: LockTables, inTurn: string): Statement {
  const rows = [placeholderRow(`IF(${ON_PRIMARY}, @id, NULL)`), leaseRow(`IF(${inTurn}, @owner, '')`)];
  return sql(upsert(lock, rows, '@owner'));
}
