import type { LockMode } from '../../../core/contract/index.js';
import { keyHash } from '../../../sql/key-hash.js';
import { nextToken, type TokenNames } from '../../../sql/postgres-fragments.js';
import { readBigint, readBoolean, unlessNull } from '../../../sql/results.js';
import type { SessionDialect, SessionQuery, SessionRequest } from '../session/session-dialect.js';
import { PostgresSessionDialect, type HolderRow } from './postgres-session-dialect.js';

// pg_locks splits a bigint key into two 32-bit columns.
const ONE_KEY = `
  SELECT pid, granted, mode = 'ShareLock' AS shared FROM pg_locks
  WHERE locktype = 'advisory' AND objsubid = 1 AND ((classid::bigint << 32) | objid::bigint) = $1::bigint
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`;

type Statements = Readonly<Record<'tryLock' | 'lock' | 'unlock', string>>;

/** Implements mode `advisory`: session-level `pg_advisory_lock` on 64 bits of the key's SHA-256. */
export class PostgresAdvisoryDialect extends PostgresSessionDialect implements SessionDialect {
  readonly modes = ['exclusive', 'shared'] as const;
  readonly shares = true;
  // The server grants a released lock to the first waiter, and a non-blocking attempt never overtakes the queue.
  readonly fifo = true;
  #cached: { readonly names: TokenNames; readonly exclusive: Statements; readonly shared: Statements } | undefined;

  override lockName(key: string): string {
    return String(advisoryKey(key));
  }

  async tryLock(query: SessionQuery, { key, mode }: SessionRequest): Promise<bigint | undefined> {
    const { rows } = await query(this.#statementsFor(mode).tryLock, [this.lockName(key)]);
    return unlessNull(rows[0]?.['fence'], 'fence', readBigint);
  }

  async lock(query: SessionQuery, { key, mode }: SessionRequest): Promise<bigint | undefined> {
    await query(this.#statementsFor(mode).lock, [this.lockName(key)], Infinity);
    return this.tokenAfterWait(query);
  }

  async unlock(query: SessionQuery, { key, mode }: SessionRequest): Promise<boolean> {
    const { rows } = await query(this.#statementsFor(mode).unlock, [this.lockName(key)]);
    return readBoolean(rows[0]?.['unlocked'], 'unlocked');
  }

  protected async findHolders(query: SessionQuery, key: string): Promise<readonly HolderRow[]> {
    const { rows } = await query(
      `WITH locks AS MATERIALIZED (${ONE_KEY})
      SELECT pid::text, shared::text, application_name AS name, (SELECT count(*)::text FROM locks WHERE NOT granted) AS waiters
      FROM locks LEFT JOIN pg_stat_activity USING (pid) WHERE granted`,
      [this.lockName(key)],
    );
    return rows;
  }

  // Cached: the driver looks up prepared statements by their text, and a rebuilt string must be hashed again.
  #statementsFor({ limit }: LockMode): Statements {
    const { names } = this.setup;
    if (this.#cached?.names !== names)
      this.#cached = { names, exclusive: statementsOf('', names), shared: statementsOf('_shared', names) };
    return limit === 1 ? this.#cached.exclusive : this.#cached.shared;
  }
}

/** @param mode the suffix of the advisory lock functions */
function statementsOf(mode: '' | '_shared', names: TokenNames): Statements {
  return {
    // CASE guarantees the order of evaluation, so the token is issued only while the lock is held.
    tryLock: `SELECT CASE WHEN pg_try_advisory_lock${mode}($1::bigint) THEN ${nextToken(names)} END AS fence`,
    lock: `SELECT pg_advisory_lock${mode}($1::bigint)::text`,
    unlock: `SELECT pg_advisory_unlock${mode}($1::bigint)::text AS unlocked`,
  };
}

/** Returns the advisory lock key: the first 64 bits of the SHA-256 of `key` (UTF-8), as a signed bigint. */
export function advisoryKey(key: string): bigint {
  return keyHash(key).readBigInt64BE(0);
}
