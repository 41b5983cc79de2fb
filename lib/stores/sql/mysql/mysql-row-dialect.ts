import { keyHash, readableKey } from '../../../sql/key-hash.js';
import { deleteUnlocked, NOW } from '../../../sql/mysql-fragments.js';
import { sleep, systemClock } from '../../../utils/clock.js';
import type { SessionDialect, SessionQuery, SessionRequest } from '../session/session-dialect.js';
import { errorNumber } from './mysql-errors.js';
import {
  configureSession,
  MysqlSessionDialect,
  type RecordedHolder,
  type SavedSettings,
} from './mysql-session-dialect.js';

/** The errors of MySQL and MariaDB, respectively, when NOWAIT finds the row locked. */
const BUSY = new Set([3572, 1205]);
// The largest finite `innodb_lock_wait_timeout` that both servers accept, in seconds.
const MAX_WAIT_SECONDS = 99_999_999;
// Other statements wait for milliseconds at most, but MySQL's minimum timeout is one second.
const SHORT_WAIT_SECONDS = 1;
const SWEEP_LIMIT = 100;
// Overrides completion_type, which could otherwise start a new transaction or disconnect the session.
const COMMIT = 'COMMIT AND NO CHAIN NO RELEASE';
const ROLLBACK = 'ROLLBACK AND NO CHAIN NO RELEASE';
const RETRY_DELAY_MS = 5;

type Selected = 'locked' | 'missing' | 'busy';

/**
 * Implements mode `row`: `SELECT … FOR UPDATE` in a transaction that lasts as long as the lock and is never committed.
 * Other sessions read the holder's record with READ UNCOMMITTED, so it disappears however the transaction ends.
 */
export class MysqlRowDialect extends MysqlSessionDialect implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = false;

  /**
   * Reports contention only if it sees a holder. A row is also locked while it is created or swept, and before the
   * holder has recorded itself.
   */
  async tryLock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    const { commandTimeout } = this.settings;
    const end = performance.now() + commandTimeout;
    while (performance.now() < end) {
      const outcome = await this.#select(query, request.key, ' NOWAIT');
      if (outcome === 'locked') return this.holders.write(query, request);
      await query(ROLLBACK);
      if (outcome === 'missing') await this.#create(query, request.key);
      else {
        const found = await this.findHolder(query, request.key);
        await query(ROLLBACK);
        if (found) return undefined;
        await sleep(systemClock, RETRY_DELAY_MS);
      }
    }
    // The caller has the same timeout, and usually reports it first. This stops the polling and closes the session.
    throw new Error(
      `the row of the key has been locked for ${commandTimeout} ms by a transaction that is not a holder`,
    );
  }

  /**
   * Waits for one `keepAlive` at a time. The server counts the statement as a running write: `SET GLOBAL read_only` and
   * `FLUSH TABLES WITH READ LOCK` wait for it, and every other write of the server waits for them.
   */
  async lock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    const seconds = Math.min(Math.ceil(this.settings.keepAlive / 1_000), MAX_WAIT_SECONDS);
    await query(`SET SESSION innodb_lock_wait_timeout = ${seconds}`);
    const outcome = await this.#select(query, request.key, '', Infinity);
    await query(`SET SESSION innodb_lock_wait_timeout = ${SHORT_WAIT_SECONDS}`);
    if (outcome === 'locked') return this.holders.write(query, request);
    await query(ROLLBACK);
    if (outcome === 'missing') await this.#create(query, request.key);
    return undefined;
  }

  async unlock(query: SessionQuery): Promise<boolean> {
    await query(ROLLBACK);
    return true;
  }

  /** Deletes the rows of keys that have no holder or waiter. */
  async sweep(query: SessionQuery): Promise<boolean> {
    const { row } = this.setup.names;
    const { rows } = await query(
      `SELECT id FROM ${row} WHERE created_at < ${NOW} - INTERVAL 1 MINUTE LIMIT ${SWEEP_LIMIT}`,
    );
    // One row for each statement, without a transaction: attempts on a key are delayed while its row is locked.
    const remove = deleteUnlocked(row, 'id', 'id = ?', '1');
    let removed = 0;
    for (const { id } of rows) removed += (await query(remove, [id])).changes;
    return rows.length === SWEEP_LIMIT && removed > 0;
  }

  protected configure(query: SessionQuery): Promise<SavedSettings> {
    const settings = {
      autocommit: 0,
      innodb_lock_wait_timeout: SHORT_WAIT_SECONDS,
      wait_timeout: this.idleTimeoutSeconds,
    };
    return configureSession(query, settings);
  }

  async #select(query: SessionQuery, key: string, option: string, timeout?: number): Promise<Selected> {
    try {
      const text = `SELECT 1 AS found FROM ${this.setup.names.row} WHERE id = ? FOR UPDATE${option}`;
      return (await query(text, [keyHash(key)], timeout)).rows.length > 0 ? 'locked' : 'missing';
    } catch (error) {
      if (BUSY.has(errorNumber(error))) return 'busy';
      throw error;
    }
  }

  /**
   * Creates and commits the row of a key. Creation is serialized by a guard row for each first byte of the id, because
   * an insert that meets an existing row would wait for its holder. Checking first is not enough: another process could
   * create the row in between.
   */
  async #create(query: SessionQuery, key: string): Promise<void> {
    const { row } = this.setup.names;
    const id = keyHash(key);
    const guard = Buffer.alloc(id.length, id.subarray(0, 1));
    try {
      const { rows } = await query(`SELECT 1 AS found FROM ${row} WHERE id = ? FOR UPDATE`, [guard]);
      // If the guard row is missing, it is created instead and the caller retries. Its date keeps it from being swept.
      const [newId, text, createdAt] = rows.length > 0 ? [id, readableKey(key), NOW] : [guard, '', `'9999-12-31'`];
      await query(
        `INSERT IGNORE INTO ${row} (id, lock_key, created_at) SELECT ?, CONVERT(? USING utf8mb4), ${createdAt} FROM DUAL ` +
          `WHERE NOT EXISTS (SELECT 1 FROM ${row} AS present WHERE present.id = ?)`,
        [newId, text, newId],
      );
      await query(COMMIT);
    } catch (error) {
      // Another session is creating the row, or has already locked it.
      if (!BUSY.has(errorNumber(error))) throw error;
      await query(ROLLBACK);
    }
  }

  protected async findHolder(query: SessionQuery, key: string): Promise<RecordedHolder | undefined> {
    // Applies only to the next transaction, which the next statement begins.
    await query('SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED');
    return this.holders.find(query, key);
  }
}
