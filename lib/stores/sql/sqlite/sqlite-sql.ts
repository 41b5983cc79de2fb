import type { LockTables } from '../../../sql/table-names.js';

export type StatementName =
  | 'readState'
  | 'ticket'
  | 'queue'
  | 'enqueue'
  | 'dequeue'
  | 'nextFence'
  | 'grant'
  | 'renew'
  | 'release'
  | 'remove'
  | 'forceRelease'
  | 'inspect'
  | 'list'
  | 'sweepLocks'
  | 'sweepTickets';

/** Returns the SQL of every statement that the store runs. All times, including `@now`, are in ms on the host clock. */
export function sqlOf({ lock, waiter, fence }: LockTables): Record<StatementName, string> {
  const inspection = `
    SELECT held.key, held.owner, held.label, held.fence, @now - held.acquired_at AS age, held.expires_at - @now AS remaining, (
      SELECT COUNT(*) FROM "${waiter}" AS queued WHERE queued.key = held.key AND queued.expires_at > @now
    ) AS waiters
    FROM "${lock}" AS held WHERE held.expires_at > @now`;
  return {
    /**
     * Selects one row with the live holder of a key and the owner of the first live ticket, each NULL if there is none.
     */
    readState: `
      SELECT held.owner, held.label, held.fence, held.expires_at - clock.now AS remaining, (
        SELECT queued.owner FROM "${waiter}" AS queued
        WHERE queued.key = @key AND queued.expires_at > clock.now ORDER BY queued.ticket LIMIT 1
      ) AS head
      FROM (SELECT CAST(@now AS INTEGER) AS now) AS clock
      LEFT JOIN "${lock}" AS held ON held.key = @key AND held.expires_at > clock.now`,

    /** Selects the remaining lifetime of an owner's ticket, and the number of live tickets ahead of it. */
    ticket: `
      SELECT mine.expires_at - @now AS remaining, (
        SELECT COUNT(*) FROM "${waiter}" AS queued
        WHERE queued.key = mine.key AND queued.ticket < mine.ticket AND queued.expires_at > @now
      ) AS ahead
      FROM "${waiter}" AS mine WHERE mine.owner = @owner`,

    /** The live tickets in queue order. A limit of 0 means any number. */
    queue: `
      SELECT owner, holder_limit AS "limit", expires_at - @now AS remaining FROM "${waiter}"
      WHERE key = @key AND expires_at > @now ORDER BY ticket`,

    enqueue: `
      INSERT INTO "${waiter}" (key, owner, holder_limit, expires_at) VALUES (@key, @owner, @limit, @now + @life)
      ON CONFLICT (owner) DO UPDATE SET expires_at = excluded.expires_at`,

    dequeue: `DELETE FROM "${waiter}" WHERE owner = @owner`,

    /**
     * Draws `@tokens` tokens and returns the last. They follow the clock, so they increase even after lost commits or a
     * lost file.
     */
    nextFence: `
      INSERT INTO "${fence}" (id, last) VALUES (1, @now * 1000 + @tokens - 1)
      ON CONFLICT (id) DO UPDATE SET last = MAX(last + @tokens, excluded.last) RETURNING last`,

    grant: `
      INSERT OR REPLACE INTO "${lock}" (key, owner, label, fence, acquired_at, expires_at)
      VALUES (@key, @owner, @label, @fence, @now, @now + @ttl)`,

    renew: `UPDATE "${lock}" SET expires_at = @now + @ttl WHERE key = @key AND owner = @owner AND expires_at > @now`,

    // An expired row counts as released, even though it still exists.
    release: `DELETE FROM "${lock}" WHERE key = @key AND owner = @owner AND expires_at > @now`,

    remove: `DELETE FROM "${lock}" WHERE key = @key AND owner = @owner`,

    forceRelease: `DELETE FROM "${lock}" WHERE key = @key AND expires_at > @now`,

    inspect: `${inspection} AND held.key = @key`,
    list: `${inspection} AND substr(held.key, 1, length(@prefix)) = @prefix
      AND (@exclude = '' OR substr(held.key, 1, length(@exclude)) <> @exclude) LIMIT @limit`,

    sweepLocks: `
      DELETE FROM "${lock}" WHERE key IN (SELECT key FROM "${lock}" WHERE expires_at <= @now LIMIT @limit)`,

    sweepTickets: `
      DELETE FROM "${waiter}" WHERE ticket IN (SELECT ticket FROM "${waiter}" WHERE expires_at <= @now LIMIT @limit)`,
  };
}
