import type { LockMode } from '../../core/contract/index.js';
import { keyHash } from '../sql/key-hash.js';
import { readBigint, readBoolean, unlessNull } from '../sql/read-value.js';
import type { AskSession, SessionClaim, SessionDialect } from '../sql/session/session.dialect.js';
import { drawToken, type TokenNames } from './postgres.tokens.js';
import type { HolderRow } from './session-label.js';
import { PostgresSessionDialect } from './session.dialect.js';

// pg_locks has a bigint key as two halves.
const ONE_KEY = `
  SELECT pid, granted, mode = 'ShareLock' AS shared FROM pg_locks
  WHERE locktype = 'advisory' AND objsubid = 1 AND ((classid::bigint << 32) | objid::bigint) = $1::bigint
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`;

/** `pg_advisory_lock`: session-level locks on 64 bits of the SHA-256 of the key. */
export class AdvisoryDialect extends PostgresSessionDialect implements SessionDialect {
  readonly modes = ['exclusive', 'shared'] as const;
  readonly shares = true;
  // The server's own queue: a lock that is released goes to the first of it, and a try never overtakes it.
  readonly fifo = true;
  #made: { readonly names: TokenNames; readonly exclusive: Texts; readonly shared: Texts } | undefined;

  override lockName(key: string): string {
    return String(advisoryKey(key));
  }

  async tryLock(ask: AskSession, { key, mode }: SessionClaim): Promise<bigint | undefined> {
    const { rows } = await ask(this.#textsFor(mode).tryLock, [this.lockName(key)]);
    return unlessNull(rows[0]?.['fence'], 'fence', readBigint);
  }

  async lock(ask: AskSession, { key, mode }: SessionClaim): Promise<bigint | undefined> {
    await ask(this.#textsFor(mode).lock, [this.lockName(key)], Infinity);
    return this.tokenAfterWait(ask);
  }

  async unlock(ask: AskSession, { key, mode }: SessionClaim): Promise<boolean> {
    const { rows } = await ask(this.#textsFor(mode).unlock, [this.lockName(key)]);
    return readBoolean(rows[0]?.['unlocked'], 'unlocked');
  }

  protected async holders(ask: AskSession, key: string): Promise<readonly HolderRow[]> {
    const { rows } = await ask(
      `WITH locks AS MATERIALIZED (${ONE_KEY})
      SELECT pid::text, shared::text, application_name AS name, (SELECT count(*)::text FROM locks WHERE NOT granted) AS waiters
      FROM locks LEFT JOIN pg_stat_activity USING (pid) WHERE granted`,
      [this.lockName(key)],
    );
    return rows;
  }

  // Once it is known where the sequence is: a text that is made again for each call is looked up at its full length.
  #textsFor({ limit }: LockMode): Texts {
    const { names } = this.setup;
    if (this.#made?.names !== names)
      this.#made = { names, exclusive: textsOf('', names), shared: textsOf('_shared', names) };
    return limit === 1 ? this.#made.exclusive : this.#made.shared;
  }
}

type Texts = Readonly<Record<'tryLock' | 'lock' | 'unlock', string>>;

/** @param mode what the names of the server's functions end with */
function textsOf(mode: '' | '_shared', names: TokenNames): Texts {
  return {
    // CASE is what PostgreSQL promises to evaluate in order: the token is drawn when the lock is held.
    tryLock: `SELECT CASE WHEN pg_try_advisory_lock${mode}($1::bigint) THEN ${drawToken(names)} END AS fence`,
    lock: `SELECT pg_advisory_lock${mode}($1::bigint)::text`,
    unlock: `SELECT pg_advisory_unlock${mode}($1::bigint)::text AS unlocked`,
  };
}

/** The first 64 bits of the SHA-256 of the key's UTF-8, as PostgreSQL's bigint. */
export function advisoryKey(key: string): bigint {
  return keyHash(key).readBigInt64BE(0);
}
