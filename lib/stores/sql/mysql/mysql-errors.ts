import { detailOf, isLockError, LockStoreError, type LockError, type Remedy } from '../../../core/errors/index.js';
import { NotPrimaryError } from '../pool/pooled-connection.js';

/** Deadlock, lock wait timeout and snapshot conflict. */
const CONFLICTS = new Set([1213, 1205, 1020]);

/** A value out of range, or the refusal of a trigger or a constraint. */
const ROW_ERRORS = new Set([1048, 1264, 1292, 1441, 1644, 3819, 4025]);

// A retry cannot succeed until the configuration or the privileges change.
const PERMANENT = new Set([
  1044, 1045, 1046, 1049, 1054, 1064, 1103, 1104, 1142, 1143, 1146, 1175, 1227, 1251, 1290, 1364, 1406, 1524, 1698,
  1820, 1862, 3118, 3159, 4151,
]);
// Not HANDSHAKE_SSL_ERROR: mysql2 also reports it for a connection that drops during the TLS handshake.
const PERMANENT_CODES = new Set([
  'HANDSHAKE_NO_SSL_SUPPORT',
  'AUTH_SWITCH_PLUGIN_ERROR',
  'PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED',
]);

/** Error 1290 also reports other server options. */
export function isReadOnly(error: unknown): boolean {
  const number = errorNumber(error);
  if (number === 1792 || number === 1836 || isRefusedByGuard(error)) return true;
  return number === 1290 && /read[- _]only/i.test(textOf(error));
}

/** Whether the error is the overflow of `ON_PRIMARY`. */
function isRefusedByGuard(error: unknown): boolean {
  return errorNumber(error) === 1690 && (error as Error).message.includes('read_only');
}

/** https://dev.mysql.com/doc/mysql-errors/8.0/en/server-error-reference.html */
export function errorNumber(error: unknown): number {
  const { errno } = Object(error) as { errno?: unknown };
  // Node's system errors have negative numbers.
  return typeof errno === 'number' && errno > 0 ? errno : 0;
}

export function isSocketError(error: unknown): boolean {
  return (Object(error) as { fatal?: unknown }).fatal === true;
}

export function isTimeout(error: unknown): boolean {
  return error instanceof LockStoreError || (Object(error) as { code?: unknown }).code === 'ETIMEDOUT';
}

export function isConflict(error: unknown): boolean {
  return CONFLICTS.has(errorNumber(error));
}

/** MariaDB reports the failure of `NOWAIT` as a lock wait timeout. */
export function isLockedRow(error: unknown): boolean {
  return [3572, 1205].includes(errorNumber(error));
}

/** Takes the result of {@link toLockError}. */
export function isRowError(error: unknown): boolean {
  return ROW_ERRORS.has(errorNumber((Object(error) as { cause?: unknown }).cause));
}

/** Whether the server (`max_prepared_stmt_count`) or a proxy rejected a prepared statement before executing it. */
export function isNotPrepared(error: unknown): boolean {
  return [1461, 1295, 1243].includes(errorNumber(error));
}

export function toLockError(error: unknown, address: string): LockError {
  if (isLockError(error)) return error;
  const number = errorNumber(error);
  const code = (Object(error) as { code?: unknown }).code;
  const permanent =
    (PERMANENT.has(number) && !isReadOnly(error)) || (typeof code === 'string' && PERMANENT_CODES.has(code));
  return new LockStoreError(`mysql at ${address}: ${textOf(error)}${hintOf(error)}`, {
    cause: clean(error),
    retryable: !permanent,
  });
}

/** mysql2's error contains the statement with its values, which must not be logged. */
function clean(error: unknown): Error {
  const copy: Error & { code?: unknown; errno?: unknown } = new Error(textOf(error));
  const { code, errno } = Object(error) as { code?: unknown; errno?: unknown };
  if (code !== undefined) copy.code = code;
  if (errno !== undefined) copy.errno = errno;
  return copy;
}

function textOf(error: unknown): string {
  return detailOf(isRefusedByGuard(error) ? new NotPrimaryError() : error);
}

function hintOf(error: unknown): string {
  const number = errorNumber(error);
  if (number === 1792)
    return '. The session is read-only (transaction_read_only), as on a replica: connect to the primary';
  if (isReadOnly(error) && !isRefusedByGuard(error)) return '. This server is read-only: connect to the primary';
  if ((Object(error) as { code?: unknown }).code === 'HANDSHAKE_NO_SSL_SUPPORT')
    return '. Enable TLS on the server. The store never falls back to plain text, not even with ssl-mode=PREFERRED';
  if (number === 1524) return '. Check the user name first: MySQL 8.4 also says this for an unknown user';
  if (number === 1213) return '. The server detected a deadlock: the lock was not acquired';
  return '';
}

/** Setting the variable on the server or a shared pool would affect the application too. */
export function setOnOwnPool(assignment: string, end = ''): Remedy {
  const text = `Give the store a pool that nothing else uses, for the same database, with pool.on('connection', (c) => c.query("SET ${assignment}"))${end}`;
  return { kind: 'client', text };
}
