import { keyHash } from '../../../sql/key-hash.js';
import { readNumber, unlessNull } from '../../../sql/read-value.js';
import type { SessionClaim, SessionDialect, SessionQuery } from '../session/session-dialect.js';
import type { WrittenHold } from './holds.js';
import { enterSession, type SavedSettings } from './server-session.js';
import { SessionModes } from './session-modes.js';

// MySQL and MariaDB have no common value for an infinite GET_LOCK() timeout.
const ONE_YEAR_SECONDS = 31_536_000;

/**
 * Implements mode `named` with `GET_LOCK()`; a session can hold any number of names. Names are server-wide,
 * case-insensitive and limited to 64 characters, so each is a hash of the database name, the table name and the key's
 * hash.
 */
export class NamedDialect extends SessionModes implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = true;

  tryLock(query: SessionQuery, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#lock(query, claim, 0);
  }

  lock(query: SessionQuery, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#lock(query, claim, ONE_YEAR_SECONDS);
  }

  async unlock(query: SessionQuery, { key }: SessionClaim): Promise<boolean> {
    // The holder's row stays until it is swept. It is ignored while the name is free.
    return (await this.#select(query, `RELEASE_LOCK(${this.#nameOf('?')})`, key)) === 1;
  }

  protected async find(query: SessionQuery, key: string): Promise<WrittenHold | undefined> {
    const connection = await this.#select(query, `IS_USED_LOCK(${this.#nameOf('?')})`, key);
    if (connection === undefined) return undefined;
    const found = await this.holds.find(query, key);
    // The session may have just acquired the name, and not written its row yet.
    return found?.connection === connection ? found : { connection, hold: { owner: `session ${connection}` } };
  }

  /** Deletes the rows of locks that are no longer held. */
  sweep(query: SessionQuery): Promise<boolean> {
    return this.holds.sweep(query, `COALESCE(IS_USED_LOCK(${this.#nameOf('id')}), -1) <> connection`);
  }

  protected enter(query: SessionQuery): Promise<SavedSettings> {
    return enterSession(query, { autocommit: 1, wait_timeout: this.idleTimeoutSeconds });
  }

  #nameOf(id: string): string {
    return `SHA2(CONCAT(${this.setup.namespace}, HEX(${id})), 256)`;
  }

  async #lock(query: SessionQuery, claim: SessionClaim, seconds: number): Promise<bigint | undefined> {
    const timeout = seconds > 0 ? Infinity : undefined;
    const got = await this.#select(query, `GET_LOCK(${this.#nameOf('?')}, ${seconds})`, claim.key, timeout);
    if (got === 1) return this.holds.write(query, claim);
    if (got === 0) return undefined;
    throw new Error('GET_LOCK() failed, and the server gave no reason');
  }

  async #select(query: SessionQuery, expression: string, key: string, timeout?: number): Promise<number | undefined> {
    const { rows } = await query(`SELECT ${expression} AS result`, [keyHash(key)], timeout);
    return unlessNull(rows[0]?.['result'], 'result', readNumber);
  }
}
