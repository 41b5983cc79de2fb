import { setTimeout as sleep } from 'node:timers/promises';
import { keyHash, readableKey } from '../sql/key-hash.js';
import type { AskSession, SessionClaim, SessionDialect } from '../sql/session/session.dialect.js';
import type { WrittenHold } from './holds.js';
import { errorNumber } from './mysql.errors.js';
import { NOW } from './mysql.time.js';
import { enterSession, type ServerSession } from './server-session.js';
import { SessionModes } from './session-modes.js';

/** How MySQL and MariaDB, in this order, say that NOWAIT would have to wait. */
const BUSY = new Set([3572, 1205]);
// The longest `innodb_lock_wait_timeout` that both servers take as a limit, in seconds.
const MAX_WAIT = 99_999_999;
// What may wait is over within milliseconds. MySQL knows nothing shorter.
const SHORT = 1;
const SWEEP_LIMIT = 100;
// Whatever completion_type says, which would have a session begin the next transaction at once, or end.
const COMMIT = 'COMMIT AND NO CHAIN NO RELEASE';
const ROLLBACK = 'ROLLBACK AND NO CHAIN NO RELEASE';
// A row that is locked although nobody holds it is being made or swept, or its holder has not said so yet.
const TRIES = 12;
const PAUSE = 5;

type Selected = 'locked' | 'missing' | 'busy';

/**
 * `SELECT … FOR UPDATE` in a transaction that lasts as long as the lock. Nothing of it is ever committed: what the holder writes of itself is
 * read by others as it is (READ UNCOMMITTED), and goes with the transaction, however that ends.
 */
export class MysqlRowDialect extends SessionModes implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = false;

  async tryLock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    for (let tries = 1; tries <= TRIES; tries += 1) {
      const outcome = await this.#select(ask, claim.key, ' NOWAIT');
      if (outcome === 'locked') return this.holds.write(ask, claim);
      await ask(ROLLBACK);
      if (outcome === 'missing') await this.#create(ask, claim.key);
      else {
        const found = await this.find(ask, claim.key);
        await ask(ROLLBACK);
        if (found) return undefined;
        await sleep(PAUSE);
      }
    }
    return undefined;
  }

  /**
   * Waits for one `keepAlive` at a time. The server counts the statement as a running write: `SET GLOBAL read_only` and
   * `FLUSH TABLES WITH READ LOCK` wait for it, and every other write of the server waits for them.
   */
  async lock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    const seconds = Math.min(Math.ceil(this.settings.keepAlive / 1_000), MAX_WAIT);
    await ask(`SET SESSION innodb_lock_wait_timeout = ${seconds}`);
    const outcome = await this.#select(ask, claim.key, '', Infinity);
    await ask(`SET SESSION innodb_lock_wait_timeout = ${SHORT}`);
    if (outcome === 'locked') return this.holds.write(ask, claim);
    await ask(ROLLBACK);
    if (outcome === 'missing') await this.#create(ask, claim.key);
    return undefined;
  }

  async unlock(ask: AskSession): Promise<boolean> {
    await ask(ROLLBACK);
    return true;
  }

  /** Removes the rows of keys that nobody has or wants. */
  async sweep(ask: AskSession): Promise<boolean> {
    const { row } = this.setup.tables;
    const { rows } = await ask(
      `SELECT id FROM ${row} WHERE created_at < ${NOW} - INTERVAL 1 MINUTE LIMIT ${SWEEP_LIMIT}`,
    );
    let removed = 0;
    await ask('START TRANSACTION');
    try {
      // One by one: a statement over several would read the whole of a small table, and wait for rows that others have locked.
      for (const { id } of rows) {
        const free = await ask(`SELECT 1 AS found FROM ${row} WHERE id = ? FOR UPDATE SKIP LOCKED`, [id]);
        if (free.rows.length === 0) continue;
        await ask(`DELETE FROM ${row} WHERE id = ?`, [id]);
        removed += 1;
      }
      await ask(COMMIT);
    } catch (error) {
      await ask(ROLLBACK);
      throw error;
    }
    return rows.length === SWEEP_LIMIT && removed > 0;
  }

  protected enter(ask: AskSession): Promise<ServerSession> {
    const settings = { autocommit: 0, innodb_lock_wait_timeout: SHORT, wait_timeout: this.silence };
    return enterSession(ask, settings);
  }

  async #select(ask: AskSession, key: string, option: string, timeout?: number): Promise<Selected> {
    try {
      const text = `SELECT 1 AS found FROM ${this.setup.tables.row} WHERE id = ? FOR UPDATE${option}`;
      return (await ask(text, [keyHash(key)], timeout)).rows.length > 0 ? 'locked' : 'missing';
    } catch (error) {
      if (BUSY.has(errorNumber(error))) return 'busy';
      throw error;
    }
  }

  /**
   * Makes the row of a key and commits it. One process at a time makes rows, for each first byte of an id: an insert that meets a row waits
   * for the transaction that has locked it. A look beforehand is not enough, because another process can make the row in between.
   */
  async #create(ask: AskSession, key: string): Promise<void> {
    const { row } = this.setup.tables;
    const id = keyHash(key);
    const turn = Buffer.alloc(id.length, id.subarray(0, 1));
    try {
      const { rows } = await ask(`SELECT 1 AS found FROM ${row} WHERE id = ? FOR UPDATE`, [turn]);
      // The first time it makes the row of the turn, and the caller comes again. That row is never old enough to be swept.
      const [made, text, createdAt] = rows.length > 0 ? [id, readableKey(key), NOW] : [turn, '', `'9999-12-31'`];
      await ask(
        `INSERT IGNORE INTO ${row} (id, lock_key, created_at) SELECT ?, CONVERT(? USING utf8mb4), ${createdAt} FROM DUAL ` +
          `WHERE NOT EXISTS (SELECT 1 FROM ${row} AS present WHERE present.id = ?)`,
        [made, text, made],
      );
      await ask(COMMIT);
    } catch (error) {
      // Somebody else is making it, or has it already.
      if (!BUSY.has(errorNumber(error))) throw error;
      await ask(ROLLBACK);
    }
  }

  protected async find(ask: AskSession, key: string): Promise<WrittenHold | undefined> {
    // Of the next transaction only. With autocommit that is the next statement; our own sessions begin a new one by it.
    await ask('SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED');
    return this.holds.find(ask, key);
  }
}
