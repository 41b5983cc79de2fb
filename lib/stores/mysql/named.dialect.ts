import { keyHash } from '../sql/key-hash.js';
import { readNumber, unlessNull } from '../sql/read-value.js';
import type { AskSession, SessionClaim, SessionDialect } from '../sql/session/session.dialect.js';
import type { WrittenHold } from './holds.js';
import { enterSession, type ServerSession } from './server-session.js';
import { SessionModes } from './session-modes.js';

// GET_LOCK() has no "for ever" that both servers know.
const A_YEAR = 31_536_000;

/**
 * `GET_LOCK()`: a session may hold any number of names. Names belong to the whole server and are compared without case, 64 characters at
 * the most: the name of a key is a hash of the database's name, the table's and the key's own hash.
 */
export class NamedDialect extends SessionModes implements SessionDialect {
  readonly modes = ['exclusive'] as const;
  readonly shares = true;

  tryLock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#lock(ask, claim, 0);
  }

  lock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined> {
    return this.#lock(ask, claim, A_YEAR);
  }

  async unlock(ask: AskSession, { key }: SessionClaim): Promise<boolean> {
    // What was written of it stays until it is swept: nobody reads it while the name is free.
    return (await this.#ask(ask, `RELEASE_LOCK(${this.#nameOf('?')})`, key)) === 1;
  }

  protected async find(ask: AskSession, key: string): Promise<WrittenHold | undefined> {
    const connection = await this.#ask(ask, `IS_USED_LOCK(${this.#nameOf('?')})`, key);
    if (connection === undefined) return undefined;
    const found = await this.holds.find(ask, key);
    // A session that has just won, and has not written it yet.
    return found?.connection === connection ? found : { connection, hold: { owner: `session ${connection}` } };
  }

  /** Removes what nobody reads any more. */
  sweep(ask: AskSession): Promise<boolean> {
    return this.holds.sweep(ask, `COALESCE(IS_USED_LOCK(${this.#nameOf('id')}), -1) <> connection`);
  }

  protected enter(ask: AskSession): Promise<ServerSession> {
    return enterSession(ask, { autocommit: 1, wait_timeout: this.silence });
  }

  #nameOf(id: string): string {
    return `SHA2(CONCAT(${this.setup.tables.namespace}, HEX(${id})), 256)`;
  }

  async #lock(ask: AskSession, claim: SessionClaim, seconds: number): Promise<bigint | undefined> {
    const timeout = seconds > 0 ? Infinity : undefined;
    const got = await this.#ask(ask, `GET_LOCK(${this.#nameOf('?')}, ${seconds})`, claim.key, timeout);
    if (got === 1) return this.holds.write(ask, claim);
    if (got === 0) return undefined;
    throw new Error('GET_LOCK() failed, and the server gave no reason');
  }

  async #ask(ask: AskSession, expression: string, key: string, timeout?: number): Promise<number | undefined> {
    const { rows } = await ask(`SELECT ${expression} AS answer`, [keyHash(key)], timeout);
    return unlessNull(rows[0]?.['answer'], 'answer', readNumber);
  }
}
