import { LockUnavailableError, type LockError } from '../core/errors/index.js';
import { keyHash } from '../sql/key-hash.js';
import { serverError } from '../sql/libraries.js';
import { IS_READ_ONLY, nextToken, READ_ONLY } from '../sql/postgres-fragments.js';
import { readBigint, readBoolean, readText } from '../sql/results.js';
import type { Row } from '../sql/tables/declaration.js';
import { postgresDdl } from '../sql/tables/postgres-ddl.js';
import { MAX_TIMEOUT_MS } from '../utils/clock.js';
import { deadlock, LockTransactionError, notInTransaction } from './transaction-errors.js';
import {
  RELEASE_SAVEPOINT,
  SET_SAVEPOINT,
  UNDO_TO_SAVEPOINT,
  type LockingDialect,
  type TransactionLock,
} from './transaction-lock.js';

// https://www.postgresql.org/docs/current/errcodes-appendix.html
const SERIALIZATION_FAILURE = '40001';
const DEADLOCK = '40P01';
const NOT_AVAILABLE = '55P03';
const CANCELED = '57014';
const NO_TRANSACTION = '25P01';
const ABORTED_TRANSACTION = '25P02';

// The server's lock_timeout is set again only if it exceeds the remaining wait by more than this.
const TIMEOUT_SLACK_MS = 10;

export const postgresDialect: LockingDialect = {
  // SAVEPOINT fails outside a transaction, which is the only reliable check for one. With the extended protocol,
  // `now()` and `statement_timestamp()` differ outside a transaction too.
  begin: [SET_SAVEPOINT],
  recover: [UNDO_TO_SAVEPOINT, RELEASE_SAVEPOINT],
  // A read-only transaction.
  permanent: ['25006'],

  beginError(error: unknown, { key, settings: { callSite } }: TransactionLock): LockError | undefined {
    const { state } = serverError(error);
    if (state === NO_TRANSACTION) return notInTransaction(callSite, key, 'BEGIN', error);
    if (state !== ABORTED_TRANSACTION) return undefined;
    return new LockTransactionError(
      `"${key}" was not locked: an earlier statement of the transaction has failed, and only a rollback is possible now.`,
      'aborted',
      'aborted',
      { key, cause: error },
    );
  },

  async acquire(lock: TransactionLock): Promise<boolean> {
    await lock.checkTables();
    return lock.settings.mode === 'advisory' ? lockAdvisory(lock) : lockRow(lock);
  },

  /**
   * Takes the token from a sequence while the lock is held, so tokens follow the order of holders. A rollback does not
   * reset it.
   */
  async nextToken(lock: TransactionLock): Promise<bigint> {
    const { tables, schema } = lock.settings;
    const names = {
      fence: postgresDdl.quote({ schema }, tables.fence),
      nextToken: postgresDdl.quote({ schema }, tables.nextToken),
    };
    const { token } = await lock.one(`SELECT ${nextToken(names)} AS token`);
    return readBigint(token, 'token');
  },

  async acquireError(error: unknown, lock: TransactionLock, recovery): Promise<LockError | undefined> {
    const { key } = lock;
    if (recovery !== undefined) return undefined;
    switch (serverError(error).state) {
      case NOT_AVAILABLE:
        return lock.contended();
      case CANCELED:
        return (await wasStatementTimeout(lock)) ? lock.contended() : undefined;
      case DEADLOCK:
        return deadlock(
          key,
          'usable',
          'It is still open and keeps its earlier locks; roll it back and retry it, so that the other transactions can continue',
          error,
        );
      case SERIALIZATION_FAILURE:
        return new LockTransactionError(
          `"${key}" was not locked: its row is newer than the transaction's snapshot. Run the transaction again; ` +
            'under READ COMMITTED this does not happen.',
          'conflict',
          'usable',
          { key, cause: error },
        );
      default:
        return undefined;
    }
  },
};

/**
 * Takes an advisory lock on two 32-bit integers from the key's SHA-256. PostgreSQL keeps such pairs separate from the
 * single 64-bit keys that session-level locks usually use.
 */
async function lockAdvisory(lock: TransactionLock): Promise<boolean> {
  const hash = keyHash(lock.key);
  const pair = `${hash.readInt32BE(0)}, ${hash.readInt32BE(4)}`;
  if (lock.settings.wait === 0) {
    const row = await lock.one(
      `SELECT pg_try_advisory_xact_lock(${pair})::text AS taken, ${IS_READ_ONLY}::text AS demoted`,
    );
    refuseReadOnly(row, lock);
    return readBoolean(row['taken'], 'taken');
  }
  // One round trip instead of three. Each step reads the previous step's output, which fixes the order of evaluation.
  const row = await lock.one(
    `WITH
    former AS MATERIALIZED (SELECT current_setting('lock_timeout') AS value),
    bound AS MATERIALIZED (SELECT value, set_config('lock_timeout', '${lockTimeout(lock.remaining)}', true) AS set FROM former),
    taken AS MATERIALIZED (SELECT value, CASE WHEN NOT ${IS_READ_ONLY} THEN pg_advisory_xact_lock(${pair}) IS NULL END AS waited FROM bound)
    SELECT set_config('lock_timeout', value, true) AS taken, (waited IS NULL)::text AS demoted FROM taken`,
    Math.max(0, lock.remaining),
  );
  refuseReadOnly(row, lock);
  return true;
}

/** A standby or a demoted primary grants locks too, but they exclude nobody on the primary. */
function refuseReadOnly(row: Row, { key }: TransactionLock): void {
  if (!readBoolean(row['demoted'], 'demoted')) return;
  throw new LockUnavailableError(`"${key}" was not locked: ${READ_ONLY}. Roll back, and discard the connection.`, {
    key,
  });
}

/**
 * Locks the key's row, or inserts it if it is missing. An uncommitted insert also excludes others: their inserts wait
 * for this transaction, and then lock the row if it committed, or insert their own if it rolled back.
 */
async function lockRow(lock: TransactionLock): Promise<boolean> {
  const { settings, text } = lock;
  const table = postgresDdl.quote(settings, settings.tables.lock);
  const hash = `decode('${lock.hash}', 'hex')`;
  const select =
    `SELECT 1 AS taken FROM ${table} WHERE key_hash = ${hash} FOR UPDATE` + (settings.wait === 0 ? ' NOWAIT' : '');
  const insert = `WITH new AS (
      INSERT INTO ${table} (key_hash, lock_key) VALUES (${hash}, convert_from(decode('${text}', 'hex'), 'UTF8'))
      ON CONFLICT DO NOTHING RETURNING 1
    ) SELECT (count(*) > 0)::text AS taken FROM new`;
  const timeout = new LockTimeout(lock);
  for (;;) {
    if (await lock.find(select, await timeout.set())) break;
    const { taken } = await lock.one(insert, await timeout.set());
    if (readBoolean(taken, 'taken')) break;
    // Another transaction committed the row in between, or deleted it during the wait.
    if (lock.remaining <= 0 && settings.wait > 0) return false;
  }
  await timeout.restore();
  return true;
}

/** Sets the transaction's `lock_timeout` for the duration of a call, and restores it afterwards. */
class LockTimeout {
  #former: string | undefined;
  #wait = Infinity;

  constructor(private readonly lock: TransactionLock) {}

  /** Limits the next statement's lock wait to the remaining time, and returns that limit in ms. */
  async set(): Promise<number> {
    const left = Math.max(0, this.lock.remaining);
    if (this.#former !== undefined && this.#wait - left <= TIMEOUT_SLACK_MS) return this.#wait;
    this.#wait = left;
    const row = await this.lock.one(
      // The subquery is evaluated first: OFFSET keeps the planner from merging it.
      `SELECT former, set_config('lock_timeout', '${lockTimeout(left)}', true) AS set, ${IS_READ_ONLY}::text AS demoted
       FROM (SELECT current_setting('lock_timeout') AS former OFFSET 0) AS setting`,
    );
    refuseReadOnly(row, this.lock);
    this.#former ??= readText(row['former'], 'former');
    return this.#wait;
  }

  async restore(): Promise<void> {
    const value = Buffer.from(this.#former ?? '', 'utf8').toString('hex');
    await this.lock.one(
      `SELECT set_config('lock_timeout', convert_from(decode('${value}', 'hex'), 'UTF8'), true) AS set`,
    );
  }
}

/** Converts a wait in ms to a `lock_timeout`, for which 0 means unlimited. */
function lockTimeout(wait: number): number {
  return wait > MAX_TIMEOUT_MS ? 0 : Math.max(1, Math.ceil(wait));
}

/** Returns whether `statement_timeout` ended the wait. A cancellation by an administrator has the same SQLSTATE. */
async function wasStatementTimeout(lock: TransactionLock): Promise<boolean> {
  try {
    const { taken } = await lock.one("SELECT setting AS taken FROM pg_settings WHERE name = 'statement_timeout'");
    const limit = Number(taken);
    return limit > 0 && lock.waited >= limit;
  } catch {
    return false;
  }
}
