import type { StoreInspection } from '../../core/contract/index.js';
import { keyHash, readableKey } from '../sql/key-hash.js';
import { readBigint, readNumber, readText } from '../sql/read-value.js';
import type { AskSession, SessionClaim } from '../sql/session/session.dialect.js';
import { CLOCK, milliseconds, NOW } from './mysql.time.js';
import { ON_PRIMARY } from './primary.js';
import { marks, text } from './table.sql.js';

const SWEEP_LIMIT = 5_000;
const COLUMNS = 'id, lock_key, owner, label, connection, acquired_at';

/** What was written last for a key, and the session that wrote it. */
export interface WrittenHold {
  readonly connection: number;
  readonly hold: StoreInspection;
}

/**
 * The table in which sessions write what they hold. A row's number is its fencing token: it is drawn once the lock is held, and
 * a counter of InnoDB never goes back, also when what drew from it is rolled back.
 */
export class Holds {
  readonly #write: string;

  /** @param name as statements call it */
  constructor(private readonly name: string) {
    this.#write =
      `INSERT INTO ${name} (${COLUMNS}) ` +
      `VALUES (?, ${text('?', 1_000)}, ?, ${text('?', 255)}, IF(${ON_PRIMARY}, CONNECTION_ID(), 0), ${NOW})`;
  }

  /**
   * Lets the counter catch up with the clock, in µs, by a row that the next sweep takes away. Each new session does: a server that
   * crashed may have lost the counter's last steps, and all of its sessions; a table that was made again goes on above the old one.
   */
  async catchUp(ask: AskSession): Promise<void> {
    await ask(`INSERT IGNORE INTO ${this.name} (fence, ${COLUMNS}) VALUES (${CLOCK}, '', '', '', '', 0, ${NOW})`);
  }

  /** The fencing token of a lock that this session has just won. */
  async write(ask: AskSession, { key, owner, label }: SessionClaim): Promise<bigint> {
    const { insertId } = await ask(this.#write, [keyHash(key), readableKey(key), owner, label]);
    if (!insertId) throw new Error('the server gave no fencing token');
    return insertId;
  }

  /** Removes what {@link catchUp} left. One by one: a statement over several may wait for rows whose holders have not committed. */
  async sweepStarts(ask: AskSession): Promise<void> {
    for (const fence of await this.#old(ask, 'connection = 0')) {
      await ask(`DELETE FROM ${this.name} WHERE fence = ?`, [fence]);
    }
  }

  /** Removes rows of which `condition` is true, where every row is committed at once. Whether there may be more. */
  async sweep(ask: AskSession, condition: string): Promise<boolean> {
    const fences = await this.#old(ask, condition);
    if (fences.length > 0) await ask(`DELETE FROM ${this.name} WHERE fence IN (${marks(fences)})`, fences);
    return fences.length === SWEEP_LIMIT;
  }

  // Older than a minute. A look without locks.
  async #old(ask: AskSession, condition: string): Promise<unknown[]> {
    const old = `acquired_at < ${NOW} - INTERVAL 1 MINUTE AND ${condition}`;
    const { rows } = await ask(`SELECT fence FROM ${this.name} WHERE ${old} LIMIT ${SWEEP_LIMIT}`);
    return rows.map(({ fence }) => fence);
  }

  async find(ask: AskSession, key: string): Promise<WrittenHold | undefined> {
    const { rows } = await ask(
      `SELECT fence, owner, label, connection, ${milliseconds('acquired_at', NOW)} AS age
      FROM ${this.name} WHERE id = ? ORDER BY fence DESC LIMIT 1`,
      [keyHash(key)],
    );
    const row = rows[0];
    if (!row) return undefined;
    const { owner, label, age, fence, connection } = row;
    const hold = {
      owner: readText(owner, 'owner'),
      label: readText(label, 'label'),
      age: readNumber(age, 'age'),
      fence: readBigint(fence, 'fence'),
    };
    return { connection: readNumber(connection, 'connection'), hold };
  }
}
