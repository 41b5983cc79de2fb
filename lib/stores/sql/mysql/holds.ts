import type { StoreInspection } from '../../../core/contract/index.js';
import { keyHash, readableKey } from '../../../sql/key-hash.js';
import { milliseconds, NOW, ON_PRIMARY, TOKEN_ROWS } from '../../../sql/mysql-fragments.js';
import { readBigint, readNumber, readText } from '../../../sql/read-value.js';
import type { SessionClaim, SessionQuery } from '../session/session-dialect.js';
import { placeholders, text } from './table-sql.js';

const SWEEP_LIMIT = 5_000;
const COLUMNS = 'id, lock_key, owner, label, connection, acquired_at';

/** The last holder recorded for a key, and the id of its connection. */
export interface WrittenHold {
  readonly connection: number;
  readonly hold: StoreInspection;
}

/** The table in which holders record their identity, one row per key. The write also draws the fencing token. */
export class Holds {
  readonly #write: string;

  /** @param name the quoted table name */
  constructor(private readonly name: string) {
    this.#write =
      `REPLACE INTO ${name} (fence, ${COLUMNS}) VALUES (${TOKEN_ROWS.floor}, IF(${ON_PRIMARY}, ?, NULL), '', '', '', 0, ${NOW}), ` +
      `(${TOKEN_ROWS.next}, ?, ${text('?', 1_000)}, ?, ${text('?', 255)}, CONNECTION_ID(), ${NOW})`;
  }

  /**
   * Rejects if the table is missing, the server is read-only or the session is in a transaction, which only the reply
   * to a write shows.
   */
  async check(query: SessionQuery): Promise<void> {
    await query(`DELETE FROM ${this.name} WHERE ${ON_PRIMARY} AND id = ''`);
  }

  /** Records the holder of a lock that this session has just acquired, and returns its fencing token. */
  async write(query: SessionQuery, { key, owner, label }: SessionClaim): Promise<bigint> {
    const id = keyHash(key);
    const { insertId } = await query(this.#write, [id, id, readableKey(key), owner, label]);
    if (!insertId) throw new Error('the server returned no fencing token');
    return insertId;
  }

  /** Removes committed rows that are older than a minute and meet `condition`. Returns whether there may be more. */
  async sweep(query: SessionQuery, condition: string): Promise<boolean> {
    const old = `acquired_at < ${NOW} - INTERVAL 1 MINUTE`;
    const { rows } = await query(`SELECT id FROM ${this.name} WHERE ${old} AND ${condition} LIMIT ${SWEEP_LIMIT}`);
    const ids = rows.map(({ id }) => id);
    // Checks the age again, because a key that was acquired meanwhile has a new row.
    if (ids.length > 0) await query(`DELETE FROM ${this.name} WHERE id IN (${placeholders(ids)}) AND ${old}`, ids);
    return ids.length === SWEEP_LIMIT;
  }

  async find(query: SessionQuery, key: string): Promise<WrittenHold | undefined> {
    const { rows } = await query(
      `SELECT fence, owner, label, connection, ${milliseconds('acquired_at', NOW)} AS age
      FROM ${this.name} WHERE id = ?`,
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
