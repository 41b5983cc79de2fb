import type { StoreInspection } from '../../core/contract/index.js';
import { keyHash, readableKey } from '../sql/key-hash.js';
import { readBigint, readNumber, readText } from '../sql/read-value.js';
import type { AskSession, SessionClaim } from '../sql/session/session.dialect.js';
import { milliseconds, NOW } from './mysql.time.js';
import { ON_PRIMARY } from './primary.js';
import { marks, text } from './table.sql.js';
import { TOKEN_ROWS } from './tokens.js';

const SWEEP_LIMIT = 5_000;
const COLUMNS = 'id, lock_key, owner, label, connection, acquired_at';

/** What was written last for a key, and the session that wrote it. */
export interface WrittenHold {
  readonly connection: number;
  readonly hold: StoreInspection;
}

/** The table in which the holder of a key writes who it is, and draws its fencing token by doing so. It has one row per key. */
export class Holds {
  readonly #write: string;

  /** @param name as statements call it */
  constructor(private readonly name: string) {
    this.#write =
      `REPLACE INTO ${name} (fence, ${COLUMNS}) VALUES (${TOKEN_ROWS.floor}, IF(${ON_PRIMARY}, ?, NULL), '', '', '', 0, ${NOW}), ` +
      `(${TOKEN_ROWS.next}, ?, ${text('?', 1_000)}, ?, ${text('?', 255)}, CONNECTION_ID(), ${NOW})`;
  }

  /** Rejects if the table is missing, the server is read-only or the session is in a transaction, which only the reply to a write shows. */
  async check(ask: AskSession): Promise<void> {
    await ask(`DELETE FROM ${this.name} WHERE ${ON_PRIMARY} AND id = ''`);
  }

  /** Returns the fencing token of a lock that this session has just won. */
  async write(ask: AskSession, { key, owner, label }: SessionClaim): Promise<bigint> {
    const id = keyHash(key);
    const { insertId } = await ask(this.#write, [id, id, readableKey(key), owner, label]);
    if (!insertId) throw new Error('the server gave no fencing token');
    return insertId;
  }

  /** Removes committed rows that are older than a minute and meet `condition`. Returns whether there may be more. */
  async sweep(ask: AskSession, condition: string): Promise<boolean> {
    const old = `acquired_at < ${NOW} - INTERVAL 1 MINUTE`;
    const { rows } = await ask(`SELECT id FROM ${this.name} WHERE ${old} AND ${condition} LIMIT ${SWEEP_LIMIT}`);
    const ids = rows.map(({ id }) => id);
    // A key that was taken meanwhile has a new row.
    if (ids.length > 0) await ask(`DELETE FROM ${this.name} WHERE id IN (${marks(ids)}) AND ${old}`, ids);
    return ids.length === SWEEP_LIMIT;
  }

  async find(ask: AskSession, key: string): Promise<WrittenHold | undefined> {
    const { rows } = await ask(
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
