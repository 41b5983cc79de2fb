import { LockUnavailableError, type LockError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { hexHash, hexText, keyHash } from '../sql-access/key-hash.js';
import { serverError } from '../sql-access/library-errors.js';
import { displayText, IS_READ_ONLY, nextToken, READ_ONLY } from '../sql-access/postgres-fragments.js';
import { readBigint, readNumber, readText } from '../sql-access/results.js';
import { findObject } from '../sql-access/tables/ensure-tables.js';
import { postgresDdl } from '../sql-access/tables/postgres-ddl.js';
import { MAX_TIMEOUT_MS } from '../utils/clock.js';
import { deadlock, LockTransactionError, notInTransaction, snapshotLevel } from './transaction-errors.js';
import type { TransactionLockDialect, TransactionLock } from './transaction-lock.js';
import type { TransactionLockSettings } from './transaction-options.js';

// https://www.postgresql.org/docs/current/errcodes-appendix.html
const SUCCESS = '00000';
const SERIALIZATION_FAILURE = '40001';
const DEADLOCK = '40P01';
const NOT_AVAILABLE = '55P03';
const CANCELED = '57014';
const INSUFFICIENT_PRIVILEGE = '42501';
const UNDEFINED_OBJECT = '42704';

const LANGUAGE_FIXES: Partial<Record<string, string>> = {
  [INSUFFICIENT_PRIVILEGE]:
    "the role may not use that language. As a superuser, run GRANT USAGE ON LANGUAGE plpgsql TO ROLE. Replace ROLE with the application's role",
  [UNDEFINED_OBJECT]: 'the database lacks that language. Run CREATE EXTENSION plpgsql',
};

/** now() is the start of the transaction. txid_current() would fail on a standby, and so abort the transaction. */
const IDENTITY =
  "concat_ws(':', extract(epoch FROM pg_postmaster_start_time()), pg_backend_pid(), extract(epoch FROM now()))";

const LEVEL = "current_setting('transaction_isolation')";

let lastRequest = 0;

/**
 * Takes free advisory locks in the statement that checks the server, and all others in a `DO` block. A wait that times
 * out would abort the transaction, and a rollback to a savepoint would also undo the application's statements. The
 * block's `EXCEPTION` clause undoes only the block.
 *
 * A block has neither parameters nor a result, so both pass through a transaction-local setting. Keys in its text would
 * each add an entry to `pg_stat_statements`. Reading the setting back also proves that the transaction stayed open.
 */
export const postgresTransactionLock: TransactionLockDialect = {
  // A read-only transaction.
  permanent: ['25006'],

  async acquire(lock: TransactionLock, name: string): Promise<bigint | undefined> {
    await lock.checkTables((table) => checkTable(lock, table));
    const [setting, request] = [`nestjs_distributed_lock.${name}`, (lastRequest += 1)];
    const { onIdentified, runLast } = lock.piggybacked;
    const wait = Math.max(0, Math.ceil(lock.remaining));
    const { isHeld, id } = await attempt(lock, setting, request, wait);
    if (onIdentified && !(await onIdentified(readText(id, 'id')))) return undefined;
    if (isHeld && !runLast && lock.session.isStillOpen?.()) return undefined;
    if (!isHeld) {
      await lock.execute(block(lock.settings, setting), wait).catch((error: unknown) => {
        throw explainLanguage(error, lock) ?? error;
      });
    }
    // By number, because the application's rollback to a savepoint can restore the outcome of an earlier call.
    const query = `SELECT ${isHeld || `code = '${SUCCESS}'`} AS held, code, message, token, taken
        FROM jsonb_to_record(${jsonIn(setting)})
        AS outcome (request bigint, code text, message text, token text, taken text)
        WHERE request = ${request} AND ${isHeld || 'code IS NOT NULL'}`;
    const [outcome] = await (runLast?.(query) ?? lock.all(query));
    if (outcome === undefined) throw notInTransaction(lock.settings.callSite, lock.key, 'postgres', undefined);
    const code = isHeld ? SUCCESS : readText(outcome['code'], 'code');
    if (code === SUCCESS) return lock.settings.fencing ? readBigint(outcome['token'], 'token') : undefined;
    const cause = Object.assign(new Error(readText(outcome['message'], 'message')), { code });
    throw (await explainCaught(cause, lock, lock.keys[readNumber(outcome['taken'], 'taken')])) ?? cause;
  },

  async identify(lock: TransactionLock): Promise<string> {
    const { id } = await lock.one(`SELECT ${IDENTITY} AS id`);
    return readText(id, 'id');
  },
};

function checkTable(lock: TransactionLock, name: string): Promise<boolean> {
  return findObject(postgresDdl, async (text) => [await lock.one(text)], lock.settings, { kind: 'TABLE', name });
}

/**
 * Checks the server and the isolation level, takes advisory locks up to the first that is busy, and leaves the request
 * for the block in `setting`.
 */
async function attempt(lock: TransactionLock, setting: string, request: number, wait: number) {
  const { key, settings, piggybacked } = lock;
  const { mode, fencing, ignoreSnapshot, callSite } = settings;
  const keys = lock.keys.map((each) =>
    mode === 'row'
      ? { hash: hexHash(each), text: hexText(each) }
      : { high: keyHash(each).readInt32BE(0), low: keyHash(each).readInt32BE(4) },
  );
  const json = JSON.stringify({ request, keys, wait: wait > MAX_TIMEOUT_MS ? null : wait });
  // A row or a token can fail, and only the block then keeps the transaction usable. The block also reports a missing
  // privilege for its language, which would otherwise show only at the first contention.
  const needsBlock =
    mode === 'row' ||
    fencing ||
    `NOT has_language_privilege('plpgsql', 'USAGE') OR EXISTS (
       SELECT FROM jsonb_to_recordset('${JSON.stringify(keys)}') AS wanted (high int, low int)
       WHERE NOT pg_try_advisory_xact_lock(high, low))`;
  // A standby or a demoted primary grants locks too, but they exclude nobody on the primary. A serializable transaction
  // is checked only against others of that level.
  const row = await lock
    .one(
      `SELECT CASE WHEN ${IS_READ_ONLY} THEN 'demoted'
         WHEN ${!ignoreSnapshot} AND ${LEVEL} NOT LIKE 'read %' THEN ${LEVEL}
         WHEN ${needsBlock} THEN 'block' ELSE 'held' END AS state,
       left(set_config('${setting}', '${json}', true), 0) AS request, ${piggybacked.onIdentified ? IDENTITY : "''"} AS id`,
    )
    .catch((error: unknown) => {
      throw (serverError(error).state === UNDEFINED_OBJECT && explainLanguage(error, lock)) || error;
    });
  const state = readText(row['state'], 'state');
  if (state === 'demoted') {
    throw new LockUnavailableError(`"${key}" was not locked: ${READ_ONLY}. Roll back, and discard the connection.`, {
      key,
    });
  }
  if (state !== 'held' && state !== 'block') throw snapshotLevel(callSite, state.toUpperCase());
  return { isHeld: state === 'held', id: row['id'] };
}

/** Only for a refusal to run the block, which itself catches the errors of its tables. */
function explainLanguage(error: unknown, { settings }: TransactionLock): LockError | undefined {
  const fix = LANGUAGE_FIXES[String(serverError(error).state)];
  return fix === undefined
    ? undefined
    : optionError(settings.callSite, `the lock is acquired in a PL/pgSQL block, but ${fix}`, error);
}

/** The value is NULL outside the transaction that has set it. */
function jsonIn(setting: string): string {
  return `nullif(current_setting('${setting}', true), '')::jsonb`;
}

/** Returns the block that serves the request in `setting`, and adds the outcome to it. */
function block(settings: TransactionLockSettings, setting: string): string {
  const { mode, fencing, tables } = settings;
  const quote = (name: string): string => postgresDdl.quote(settings, name);
  // From a sequence, while the lock is held, so tokens follow the order of holders. A rollback does not reset it.
  const token = fencing ? nextToken({ fence: quote(tables.fence), nextToken: quote(tables.nextToken) }) : 'NULL';
  return `DO $lock$
DECLARE
  request jsonb := ${jsonIn(setting)};
  deadline timestamptz := clock_timestamp() + (request ->> 'wait')::int * interval '1 millisecond';
  former_timeout text := current_setting('lock_timeout');
  wanted jsonb;
  taken int := 0;
  outcome jsonb;
BEGIN
  IF request IS NULL THEN RETURN; END IF;
  BEGIN
    FOR wanted IN SELECT jsonb_array_elements(request -> 'keys') LOOP
      ${mode === 'advisory' ? LOCK_ADVISORY : lockRow(quote(tables.lock))}
      taken := taken + 1;
    END LOOP;
    PERFORM set_config('lock_timeout', former_timeout, true);
    outcome := jsonb_build_object('code', '${SUCCESS}', 'token', ${token});
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    outcome := jsonb_build_object('code', SQLSTATE, 'message', SQLERRM, 'taken', taken);
  END;
  PERFORM set_config('${setting}', ((request - 'keys') || outcome)::text, true);
END
$lock$`;
}

/** A `lock_timeout` of 0 means unlimited. */
const LIMIT_WAIT = `PERFORM set_config('lock_timeout', CASE WHEN deadline IS NULL THEN 0
      ELSE greatest(1, ceil(1000 * extract(epoch FROM deadline - clock_timestamp())))::int END::text, true);`;

/**
 * Locks two 32-bit integers from the key's SHA-256. PostgreSQL keeps such pairs apart from the single 64-bit keys that
 * other advisory locks usually use.
 */
const LOCK_ADVISORY = `${LIMIT_WAIT}
    PERFORM pg_advisory_xact_lock((wanted ->> 'high')::int, (wanted ->> 'low')::int);`;

/**
 * Locks the key's row, or inserts it if it is missing. An uncommitted insert also excludes others: their inserts wait
 * for this transaction, and then lock the row if it committed, or insert their own if it rolled back.
 */
function lockRow(table: string): string {
  const hash = `decode(wanted ->> 'hash', 'hex')`;
  return `LOOP
      ${LIMIT_WAIT}
      PERFORM FROM ${table} WHERE key_hash = ${hash} FOR UPDATE;
      EXIT WHEN FOUND;
      ${LIMIT_WAIT}
      INSERT INTO ${table} (key_hash, lock_key) VALUES (${hash}, ${displayText("wanted ->> 'text'")})
      ON CONFLICT DO NOTHING;
      EXIT WHEN FOUND;
      IF clock_timestamp() > deadline THEN RAISE lock_not_available; END IF;
    END LOOP;`;
}

/** After an error that the block has caught, the transaction is still usable. */
async function explainCaught(
  cause: { readonly code: string },
  lock: TransactionLock,
  key = lock.key,
): Promise<LockError | undefined> {
  switch (cause.code) {
    case NOT_AVAILABLE:
      return lock.contended(key);
    case CANCELED:
      // PostgreSQL can report a lock_timeout as a cancellation, if it fires just as one lock of several is granted.
      return lock.remaining <= 0 || (await wasStatementTimeout(lock)) ? lock.contended(key) : undefined;
    case DEADLOCK:
      return deadlock(
        key,
        'usable',
        'It is still open and keeps its earlier locks; roll it back and retry it, so that the other transactions can continue',
        cause,
      );
    case SERIALIZATION_FAILURE:
      return new LockTransactionError(
        `"${key}" was not locked: its row is newer than the transaction's snapshot. Run the transaction again; ` +
          'under READ COMMITTED this does not happen.',
        'conflict',
        'usable',
        { key, cause },
      );
    default:
      return undefined;
  }
}

/** A cancellation by an administrator has the same SQLSTATE as a `statement_timeout`. */
async function wasStatementTimeout(lock: TransactionLock): Promise<boolean> {
  try {
    const { taken } = await lock.one("SELECT setting AS taken FROM pg_settings WHERE name = 'statement_timeout'");
    const limit = Number(taken);
    return limit > 0 && lock.waited >= limit;
  } catch {
    return false;
  }
}
