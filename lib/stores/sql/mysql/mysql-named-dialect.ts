import { keyHash } from '../../../sql/key-hash.js';
import { readNumber, unlessNull } from '../../../sql/results.js';
import type { SessionDialect, SessionQuery, SessionRequest } from '../session/session-dialect.js';
import {
  configureSession,
  MysqlSessionDialect,
  type RecordedHolder,
  type SavedSettings,
} from './mysql-session-dialect.js';

// MySQL and MariaDB have no common value for an infinite GET_LOCK() timeout.
const ONE_YEAR_SECONDS = 31_536_000;

/**
 * Implements mode `named` with `GET_LOCK()`; a session can hold any number of names. Names are server-wide,
 * case-insensitive and limited to 64 characters, so each is a hash of the database name, the table name and the key's
 * hash.
 */
export class MysqlNamedDialect extends MysqlSessionDialect implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = true;

  tryLock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    return this.#lock(query, request, 0);
  }

  lock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined> {
    return this.#lock(query, request, ONE_YEAR_SECONDS);
  }

  async unlock(query: SessionQuery, { key }: SessionRequest): Promise<boolean> {
    // The holder's row stays until it is swept. It is ignored while the name is free.
    return (await this.#select(query, `RELEASE_LOCK(${this.#nameOf('?')})`, key)) === 1;
  }

  protected async findHolder(query: SessionQuery, key: string): Promise<RecordedHolder | undefined> {
    const connection = await this.#select(query, `IS_USED_LOCK(${this.#nameOf('?')})`, key);
    if (connection === undefined) return undefined;
    const found = await this.holders.find(query, key);
    // The session may have just acquired the name, and not written its row yet.
    return found?.connection === connection ? found : { connection, hold: { owner: `session ${connection}` } };
  }

  /** Deletes the rows of locks that are no longer held. */
  sweep(query: SessionQuery): Promise<boolean> {
    return this.holders.sweep(query, `COALESCE(IS_USED_LOCK(${this.#nameOf('id')}), -1) <> connection`);
  }

  protected configure(query: SessionQuery): Promise<SavedSettings> {
    return configureSession(query, { autocommit: 1, wait_timeout: this.idleTimeoutSeconds });
  }

  #nameOf(id: string): string {
    return `SHA2(CONCAT(${this.setup.namespace}, HEX(${id})), 256)`;
  }

  async #lock(query: SessionQuery, request: SessionRequest, seconds: number): Promise<bigint | undefined> {
    const timeout = seconds > 0 ? Infinity : undefined;
    const got = await this.#select(query, `GET_LOCK(${this.#nameOf('?')}, ${seconds})`, request.key, timeout);
    if (got === 1) return this.holders.write(query, request);
    if (got === 0) return undefined;
    throw new Error('GET_LOCK() failed, and the server gave no reason');
  }

  async #select(query: SessionQuery, expression: string, key: string, timeout?: number): Promise<number | undefined> {
    const { rows } = await query(`SELECT ${expression} AS result`, [keyHash(key)], timeout);
    return unlessNull(rows[0]?.['result'], 'result', readNumber);
  }
}
