import { detailOf, isLockError, LockOptionsError, LockStoreError, type LockError } from '../../../core/errors/index.js';
import { READ_ONLY } from '../../../sql-access/postgres-fragments.js';

const REASONS: Partial<Record<string, string>> = {
  '22P05': 'an encoding lacks a character',
  '3D000': 'the database does not exist',
  '42501': 'the role lacks a permission',
  '42P01': 'a table of the store does not exist',
};

/** Misconfigurations that only a message reveals: the errors of pg have no SQLSTATE, and PgBouncer's are all 08P01. */
const REASONS_BY_MESSAGE: readonly (readonly [RegExp, string])[] = [
  [/client password must be a|^(SASL|password) authentication failed/, 'the login was refused'],
  [/^no such database|^database ".*" does not exist/, 'the database does not exist'],
  [/^The server does not support SSL|^unsupported startup parameter/, 'an option was refused'],
];

/** The errors of pg for `connectionTimeoutMillis` and `query_timeout`. They have no code. */
const TIMEOUT_MESSAGES: readonly unknown[] = ['timeout expired', 'Query read timeout'];

/** https://www.postgresql.org/docs/current/errcodes-appendix.html */
function sqlState(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  return typeof code === 'string' && /^[0-9A-Z]{5}$/.test(code) ? code : undefined;
}

/** Only the server's errors have a severity. */
export function isSocketError(error: unknown): boolean {
  return (Object(error) as { severity?: unknown }).severity === undefined;
}

export function isTimeout(error: unknown): boolean {
  const { code, message } = Object(error) as { code?: unknown; message?: unknown };
  return error instanceof LockStoreError || code === 'ETIMEDOUT' || TIMEOUT_MESSAGES.includes(message);
}

/** A deadlock or a serialization failure. */
export function isConflict(error: unknown): boolean {
  const state = sqlState(error);
  return state === '40P01' || state === '40001';
}

/** A bad value (classes 22 and 54), a constraint (23), a trigger (P0), a conflict, or a lock or statement timeout. */
export function isRowError(error: unknown): boolean {
  return /^(22|23|54|P0|40001|40P01|55P03|57014)/.test(sqlState(isLockError(error) ? error.cause : error) ?? '');
}

export function isReadOnly(error: unknown): boolean {
  return sqlState(error) === '25006';
}

function permanentReason(error: unknown): string | undefined {
  const state = sqlState(error) ?? '';
  if (state.startsWith('28')) return 'the login was refused';
  // An unknown parameter or an invalid value is fatal only among the options of a new connection.
  const { severity } = Object(error) as { severity?: unknown };
  if (severity === 'FATAL' && (state === '42704' || state === '22023')) return 'an option was refused';
  return REASONS[state] ?? REASONS_BY_MESSAGE.find(([pattern]) => pattern.test(detailOf(error)))?.[1];
}

export function toLockError(error: unknown, address: string): LockError {
  if (isLockError(error)) return error;
  const state = sqlState(error);
  const message = detailOf(error);
  const reason = permanentReason(error);
  // Retryable, because the server may be read-only only for the duration of a failover.
  const advice = isReadOnly(error) ? READ_ONLY : undefined;
  const text = `PostgreSQL at ${address} failed: ${reason ? `${reason}: ` : ''}${message}${advice ? ` (${advice})` : ''}`;
  if (state === '3D000') return new LockOptionsError(text, error);
  return new LockStoreError(text, { cause: error, retryable: reason === undefined });
}
