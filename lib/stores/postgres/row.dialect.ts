import { keyHash, readableKey } from '../sql/key-hash.js';
import { readBigint } from '../sql/read-value.js';
import type { AskSession, SessionClaim, SessionDialect } from '../sql/session/session.dialect.js';
import { isLockNotAvailable } from './postgres.errors.js';
import { drawToken } from './postgres.tokens.js';
import type { HolderRow } from './session-label.js';
import { PostgresSessionDialect } from './session.dialect.js';

// One that waits for a locked row waits for the transaction that has it.
const WAITERS_FOR_ME = `
  SELECT FROM pg_locks WHERE locktype = 'transactionid' AND NOT granted
    AND transactionid = (SELECT transactionid FROM pg_locks
      WHERE locktype = 'transactionid' AND granted AND pid = pg_backend_pid() AND mode = 'ExclusiveLock' LIMIT 1)`;

const SWEEP_LIMIT = 500;

/**
 * `SELECT … FOR UPDATE` in a transaction that ends with the lock.
 *
 * The row is inserted before, in a transaction of its own, and removed by the one that releases the lock while nobody waits for
 * it, so that keys leave nothing behind. The holder of a row is the only one to remove it: a waiter that
 * finds it gone inserts it again and starts over, and never locks a row beside another's.
 */
export class PostgresRowDialect extends PostgresSessionDialect implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = false;
  // A waiter whose row is removed meanwhile starts again.
  readonly fifo = false;

  tryLock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#take(ask, claim, (id) => this.#lockNow(ask, id));
  }

  lock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#take(ask, claim, (id) => this.#lockInTurn(ask, id));
  }

  async unlock(ask: AskSession, { key }: SessionClaim): Promise<boolean> {
    await ask(`DELETE FROM ${this.setup.names.row} WHERE id = $1 AND NOT EXISTS (${WAITERS_FOR_ME})`, [keyHash(key)]);
    await ask('COMMIT');
    return true;
  }

  protected async holders(ask: AskSession, key: string): Promise<readonly HolderRow[]> {
    const { row } = this.setup.names;
    const { rows } = await ask(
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

  /** Rows that crashed holders left: whatever is not locked belongs to nobody. */
  async sweep(ask: AskSession): Promise<boolean> {
    const { row } = this.setup.names;
    const free = `SELECT id FROM ${row} LIMIT ${SWEEP_LIMIT} FOR UPDATE SKIP LOCKED`;
    return (await ask(`DELETE FROM ${row} WHERE id IN (${free})`)).changes === SWEEP_LIMIT;
  }

  /** @param lockRow locks the row, and returns a token unless the row is gone */
  async #take(
    ask: AskSession,
    { key }: SessionClaim,
    lockRow: (id: Buffer) => Promise<bigint | undefined>,
  ): Promise<bigint | undefined> {
    const { row } = this.setup.names;
    const id = keyHash(key);
    for (;;) {
      await ask(`INSERT INTO ${row} (id, key) VALUES ($1, $2) ON CONFLICT (id) DO NOTHING`, [id, readableKey(key)]);
      await ask('BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE');
      try {
        const token = await lockRow(id);
        if (token !== undefined) return token;
      } catch (error) {
        if (!isLockNotAvailable(error)) throw error;
        await ask('ROLLBACK');
        return undefined;
      }
      // Its holder has removed it.
      await ask('ROLLBACK');
    }
  }

  async #lockNow(ask: AskSession, id: Buffer): Promise<bigint | undefined> {
    const { names } = this.setup;
    // The token is drawn from what the CTE gives, which is a row that is locked.
    const { rows } = await ask(
      `WITH mine AS MATERIALIZED (SELECT id FROM ${names.row} WHERE id = $1 FOR UPDATE NOWAIT)
      SELECT ${drawToken(names)} AS fence FROM mine`,
      [id],
    );
    return rows[0] && readBigint(rows[0]['fence'], 'fence');
  }

  async #lockInTurn(ask: AskSession, id: Buffer): Promise<bigint | undefined> {
    const { rows } = await ask(`SELECT FROM ${this.setup.names.row} WHERE id = $1 FOR UPDATE`, [id], Infinity);
    return rows[0] && this.tokenAfterWait(ask);
  }
}
