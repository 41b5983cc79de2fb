import { LockOptionsError, LockStoreError, isLockError, type LockError } from '../../core/errors/index.js';

/** Returns the SQLSTATE of a server error. See https://www.postgresql.org/docs/current/errcodes-appendix.html */
function sqlState(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return typeof code === 'string' && /^[0-9A-Z]{5}$/.test(code) ? code : undefined;
}

/** Whether an error came from the socket or the client, and not from the server, whose errors have a severity. */
export function isSocketError(error: unknown): boolean {
  return (Object(error) as { severity?: unknown }).severity === undefined;
}

/** Whether the statement was rolled back by a deadlock or a serialization failure, and can be retried. */
export function isConflict(error: unknown): boolean {
  const state = sqlState(error);
  return state === '40P01' || state === '40001';
}

/** Whether one of the store's tables, its sequence or its function does not exist. */
export function isMissingTable(error: unknown): boolean {
  const state = sqlState(error);
  return state === '42P01' || state === '42883';
}

/** Whether a prepared statement is unknown or already exists, as happens behind a transaction pooler. */
export function isNotPrepared(error: unknown): boolean {
  const state = sqlState(error);
  return state === '26000' || state === '42P05';
}

/** Whether the server terminated the session: by an administrator's command, a shutdown, a crash or an idle timeout. */
export function endedByServer(error: unknown): boolean {
  return ['57P01', '57P02', '57P03', '57P05', '25P03'].includes(sqlState(error) ?? '');
}

/** Whether `NOWAIT` or `lock_timeout` failed the statement because another session holds the lock. */
export function isLockNotAvailable(error: unknown): boolean {
  return sqlState(error) === '55P03';
}

/**
 * Whether the statement was rolled back for a reason that may concern a single row: a bad value (classes 22 and 54), a
 * constraint (23), a trigger (P0), or another transaction (a conflict, a lock timeout, a statement timeout).
 */
export function isRowError(error: unknown): boolean {
  return /^(22|23|54|P0|40001|40P01|55P03|57014)/.test(sqlState(isLockError(error) ? error.cause : error) ?? '');
}

export function isReadOnly(error: unknown): boolean {
  return sqlState(error) === '25006';
}

export const READ_ONLY = 'this server is read-only, connect to the primary';

// A missing database or schema is a configuration error, which no retry can fix.
const MISSING = new Set(['3D000', '3F000']);

const REASONS: Partial<Record<string, string>> = {
  '3D000': 'the database does not exist',
  '3F000': 'the schema does not exist',
  '42501': 'the role lacks a permission',
  '42P01': 'a table of the store does not exist (set createTable: true, or run postgresSchema() as a migration)',
  '42883': 'a function of the store does not exist (set createTable: true, or run postgresSchema() as a migration)',
  '42703': 'a table of the store lacks a column that postgresSchema() defines',
};

/** Converts a driver error to a `LockError` that names the cause and says whether a retry can help. */
export function toLockError(error: unknown, address: string): LockError {
  if (isLockError(error)) return error;
  const state = sqlState(error);
  const message = error instanceof Error && error.message ? error.message : String(error);
  // Class 28: invalid authorization.
  const reason = state?.startsWith('28') ? 'the login was refused' : REASONS[state ?? ''];
  const advice = adviceOn(state, message);
  const text = `PostgreSQL at ${address} failed: ${reason ? `${reason}: ` : ''}${message}${advice ? ` (${advice})` : ''}`;
  if (MISSING.has(state ?? '')) return new LockOptionsError(text, error);
  return new LockStoreError(text, { cause: error, retryable: reason === undefined });
}

function adviceOn(state: string | undefined, message: string): string | undefined {
  // Retryable, because the server may be read-only only for the duration of a failover.
  if (state === '25006') return READ_ONLY;
  if (state !== '42501' || !/\bschema\b/.test(message)) return undefined;
  return (
    'grant USAGE on the schema, and either grant CREATE on the schema, or run postgresSchema() as a migration ' +
    'and set createTable: false'
  );
}
