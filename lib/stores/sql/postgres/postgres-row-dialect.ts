import { keyHash, readableKey } from '../../../sql/key-hash.js';
import { deleteUnlocked, nextToken } from '../../../sql/postgres-fragments.js';
import { readBigint } from '../../../sql/results.js';
import type { SessionDialect, SessionQuery, SessionRequest } from '../session/session-dialect.js';
import { isLockNotAvailable } from './postgres-errors.js';
import { PostgresSessionDialect, type HolderRow } from './postgres-session-dialect.js';

// A session that waits for a row lock appears in pg_locks as waiting for the holder's transaction id.
const WAITERS_FOR_ME = `
  SELECT FROM pg_locks WHERE locktype = 'transactionid' AND NOT granted
    AND transactionid = (SELECT transactionid FROM pg_locks
      WHERE locktype = 'transactionid' AND granted AND pid = pg_backend_pid() AND mode = 'ExclusiveLock' LIMIT 1)`;

const SWEEP_LIMIT = 500;

/**
 * Implements mode `row`: `SELECT … FOR UPDATE` in a transaction that lasts as long as the lock.
 *
 * The row is inserted beforehand in a separate transaction. The holder deletes it on release if there are no waiters,
 * so unused keys leave no rows. Only a session that has locked a row may delete it. A waiter that finds the row deleted
 * inserts it again and retries, so two sessions never lock different rows for one key.
 */
export class PostgresRowDialect extends PostgresSessionDialect implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = false;
  // A waiter loses its position when the row is deleted and it has to retry.
  readonly fifo = false;

  async tryLock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    for (;;) {
      const token = await this.#take(query, request, (id) => this.#lockNow(query, id));
      if (token !== undefined || (await this.#isHeld(query, request))) return token;
    }
  }

  lock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    return this.#take(query, request, (id) => this.#lockInTurn(query, id));
  }

  async unlock(query: SessionQuery, { key }: SessionRequest): Promise<boolean> {
    await query(`DELETE FROM ${this.setup.names.row} WHERE id = $1 AND NOT EXISTS (${WAITERS_FOR_ME})`, [keyHash(key)]);
    await query('COMMIT');
    return true;
  }

  protected async findHolders(query: SessionQuery, key: string): Promise<readonly HolderRow[]> {
    const { row } = this.setup.names;
    const { rows } = await query(
      `SELECT held.pid::text, activity.application_name AS name, (
        SELECT count(*)::text FROM pg_locks AS waits WHERE NOT waits.granted AND (
          waits.locktype = 'transactionid' AND waits.transactionid = held.transactionid
          OR waits.locktype = 'tuple' AND waits.relation = '${row}'::regclass
            AND format('(%s,%s)', waits.page, waits.tuple)::tid = row.ctid
        )
      ) AS waiters
      FROM ${row} AS row
      JOIN pg_locks AS held ON held.locktype = 'transactionid' AND held.granted AND held.transactionid = row.xmax
      LEFT JOIN pg_stat_activity AS activity ON activity.pid = held.pid
      WHERE row.id = $1 LIMIT 1`,
      [keyHash(key)],
    );
    return rows;
  }

  /** Deletes the rows that crashed holders left behind. A row that is not locked has no holder. */
  async sweep(query: SessionQuery): Promise<boolean> {
    const condition = this.#sweepLockCondition('pg_advisory_xact_lock');
    const { changes } = await query(deleteUnlocked(this.setup.names.row, 'id', condition, String(SWEEP_LIMIT)));
    return changes === SWEEP_LIMIT;
  }

  /** Whether the key's row is locked while no sweep is running. A sweep also locks rows, but it holds no key. */
  async #isHeld(query: SessionQuery, { key }: SessionRequest): Promise<boolean> {
    const condition = this.#sweepLockCondition('pg_advisory_xact_lock_shared');
    const probe = `SELECT FROM ${this.setup.names.row} WHERE id = $1 AND ${condition} FOR UPDATE NOWAIT`;
    try {
      await query(probe, [keyHash(key)]);
      return false;
    } catch (error) {
      if (isLockNotAvailable(error)) return true;
      throw error;
    }
  }

  /**
   * Returns an SQL condition that is always true, and takes an advisory lock on the table's object id. A sweep takes
   * it exclusively and `#isHeld()` shared, so the two never overlap. The server evaluates the condition once,
   * before it locks any row.
   */
  #sweepLockCondition(lockFunction: 'pg_advisory_xact_lock' | 'pg_advisory_xact_lock_shared'): string {
    const id = `'pg_class'::regclass::oid::int, '${this.setup.names.row}'::regclass::oid::int`;
    return `(SELECT ${lockFunction}(${id})) IS NOT NULL`;
  }

  /** @param lockRow locks the row and returns a token, unless the row is gone or was skipped */
  async #take(
    query: SessionQuery,
    { key }: SessionRequest,
    lockRow: (id: Buffer) => Promise<bigint | undefined>,
  ): Promise<bigint | undefined> {
    const { row } = this.setup.names;
    const id = keyHash(key);
    await query(`INSERT INTO ${row} (id, key) VALUES ($1, $2) ON CONFLICT (id) DO NOTHING`, [id, readableKey(key)]);
    await query('BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE');
    const token = await lockRow(id);
    if (token === undefined) await query('ROLLBACK');
    return token;
  }

  async #lockNow(query: SessionQuery, id: Buffer): Promise<bigint | undefined> {
    const { names } = this.setup;
    // The CTE returns the row only once it is locked, so the token is issued under the lock.
    const { rows } = await query(
      `WITH mine AS MATERIALIZED (SELECT id FROM ${names.row} WHERE id = $1 FOR UPDATE SKIP LOCKED)
      SELECT ${nextToken(names)} AS fence FROM mine`,
      [id],
    );
    return rows[0] && readBigint(rows[0]['fence'], 'fence');
  }

  async #lockInTurn(query: SessionQuery, id: Buffer): Promise<bigint | undefined> {
    const { rows } = await query(`SELECT FROM ${this.setup.names.row} WHERE id = $1 FOR UPDATE`, [id], Infinity);
    return rows[0] && this.tokenAfterWait(query);
  }
}
