import { detailOf, LockUnavailableError, type LockOptionsError } from '../core/errors/index.js';
import { isObject, optionError } from '../core/options/index.js';

/**
 * The reason why the lock was not acquired.
 *
 * - `deadlock`: the server chose this transaction as a deadlock victim (40P01, 1213).
 * - `conflict`: a serialization failure, because the row changed after this transaction's snapshot (40001, 1020).
 * - `timeout`: the wait expired, and the server is configured to roll back the whole transaction in that case
 *   (`innodb_rollback_on_timeout`).
 * - `aborted`: an earlier statement of the transaction had already failed (25P02).
 */
export type TransactionFailure = 'deadlock' | 'conflict' | 'timeout' | 'aborted';

/**
 * The state of the caller's transaction after the failure.
 *
 * - `usable`: unchanged by the call.
 * - `rolled-back`: the server has rolled back the whole transaction. On MySQL, every further statement would be
 *   committed immediately.
 * - `aborted`: it accepts only a rollback.
 */
export type TransactionState = 'usable' | 'rolled-back' | 'aborted';

/**
 * Reports that the lock was not acquired because of the state of the transaction. Roll back and retry the whole
 * transaction: retrying only the call would fail again, or run outside a transaction.
 *
 * It has the `code` of {@link LockUnavailableError}, because the failure is transient.
 */
export class LockTransactionError extends LockUnavailableError {
  constructor(
    message: string,
    /** The reason why the lock was not acquired. */
    readonly reason: TransactionFailure,
    /** The state of the caller's transaction after the failure. */
    readonly transaction: TransactionState,
    options: { readonly key: string; readonly cause: unknown },
  ) {
    super(message, options);
  }
}

/** @param advice the state of the transaction and what to do next, for the message */
export function deadlock(key: string, state: TransactionState, advice: string, cause: unknown): LockTransactionError {
  return new LockTransactionError(
    `"${key}" was not locked: the server detected a deadlock and chose this transaction as the victim. ${advice}.`,
    'deadlock',
    state,
    { key, cause },
  );
}

/** @param begin the statement that opens a transaction */
export function notInTransaction(place: string, key: string, begin: string, cause: unknown): LockOptionsError {
  return optionError(
    place,
    `tx is not in a transaction, so the lock on "${key}" would end at once. Run ${begin} first, ` +
      'or pass the transaction that your library opened',
    cause,
  );
}

/** Creates the error for a transaction that has already ended. @param cause the library's error */
export function ended(place: string, cause: unknown): LockOptionsError {
  return optionError(
    place,
    'tx is a transaction that has ended already. Pass one that is open, and await the call within its callback',
    cause,
  );
}

export function toLockError(
  cause: unknown,
  key: string,
  { permanent }: { readonly permanent: readonly unknown[] },
): LockUnavailableError {
  const { state, errno } = serverError(cause);
  const retryable = !permanent.includes(state) && !permanent.includes(errno);
  return new LockUnavailableError(`"${key}" could not be locked: ${detailOf(cause)}.`, {
    key,
    cause,
    retryable,
  });
}

/** The error codes that the server reported. */
export interface ServerError {
  /** PostgreSQL's SQLSTATE. */
  readonly state: string | undefined;
  /** The error number of MySQL or MariaDB. */
  readonly errno: number | undefined;
}

// The properties in which libraries wrap the driver's error: TypeORM, MikroORM and Drizzle, Objection, Sequelize,
// Prisma and its driver adapters.
const WRAPPERS = ['driverError', 'cause', 'previous', 'nativeError', 'original', 'meta', 'driverAdapterError'];
const MAX_DEPTH = 5;

/** Yields the fields of an error, and then of the errors that it wraps. */
function* unwrapped(error: unknown, depth = 0): Generator<Readonly<Record<string, unknown>>> {
  if (!isObject(error) || depth > MAX_DEPTH) return;
  yield error;
  for (const name of WRAPPERS) yield* unwrapped(error[name], depth + 1);
}

/** Finds the server's error code in an error, or in the errors that it wraps. */
export function serverError(error: unknown): ServerError {
  for (const { originalCode, code, errno } of unwrapped(error)) {
    // Prisma's adapters move the code to `originalCode` for errors that they classify, such as deadlocks.
    const codes = [originalCode, code, errno];
    const found = { state: codes.find(isState), errno: codes.map(numberOf).find((number) => number !== undefined) };
    if (found.state !== undefined || found.errno !== undefined) return found;
  }
  return { state: undefined, errno: undefined };
}

/** Whether SQLite has reported `message`. Its drivers have no error codes in common. */
export function sqliteSays(error: unknown, message: string): boolean {
  return [...unwrapped(error)].some((each) => String(each['originalMessage'] ?? each['message']).includes(message));
}

// A SQLSTATE has five characters, but so do Prisma's codes (P2010) and some system errors (EPIPE).
function isState(code: unknown): code is string {
  return typeof code === 'string' && /^[0-9A-Z]{5}$/.test(code) && !/^(P2|E)/.test(code);
}

// System errors have negative numbers. Prisma reports MySQL's numbers as strings.
function numberOf(code: unknown): number | undefined {
  const number = typeof code === 'string' && /^\d{4}$/.test(code) ? Number(code) : code;
  return typeof number === 'number' && number > 0 ? number : undefined;
}

// Only Prisma has a code for an ended transaction. Knex, Kysely, TypeORM and Sequelize are recognized by their messages.
const TRANSACTION_API = 'P2028';
const ENDED =
  /^(Transaction query already complete|Transaction is already (committed|rolled back)|Query runner already released|(commit|rollback) has been called on this transaction)/;

/** Whether a library rejected a statement, without sending it, because its transaction has ended. */
export function saysTransactionEnded(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return (error as { code?: unknown }).code === TRANSACTION_API || ENDED.test(error.message);
}
