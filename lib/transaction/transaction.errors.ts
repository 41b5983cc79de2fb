import { LockUnavailableError, type LockOptionsError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { PLACE } from './transaction-session.js';

/**
 * Why the lock was not taken.
 *
 * - `deadlock`: transactions waited for one another, and the server chose this one to give way (40P01, 1213).
 * - `conflict`: the isolation level forbids to go on, since somebody changed the row after this transaction's snapshot
 *   (40001, 1020).
 * - `timeout`: the wait was over, and the server is set up to roll the whole transaction back for that
 *   (`innodb_rollback_on_timeout`).
 * - `aborted`: an earlier statement of the transaction had failed already (25P02).
 */
export type TransactionFailure = 'deadlock' | 'conflict' | 'timeout' | 'aborted';

/**
 * What became of the caller's transaction.
 *
 * - `usable`: as it was before the call.
 * - `rolled-back`: the server has rolled it back as a whole. The session is outside of any transaction: on MySQL, every
 *   further statement would be committed at once.
 * - `aborted`: it accepts only a rollback.
 */
export type TransactionState = 'usable' | 'rolled-back' | 'aborted';

/**
 * The server refused the lock for the transaction's sake. The key is not held. Roll back, and run the whole transaction
 * again: the same statement alone would fail again, or run outside of a transaction.
 *
 * Its `code` is that of {@link LockUnavailableError}: to the caller, it is a failure that passes.
 */
export class LockTransactionError extends LockUnavailableError {
  constructor(
    message: string,
    /** Why the lock was not taken. */
    readonly reason: TransactionFailure,
    /** What became of the caller's transaction. */
    readonly transaction: TransactionState,
    options: { readonly key: string; readonly cause: unknown },
  ) {
    super(message, options);
  }
}

/** @param advice how the transaction goes on */
export function deadlock(key: string, state: TransactionState, advice: string, cause: unknown): LockTransactionError {
  return new LockTransactionError(
    `"${key}" was not locked: the transactions waited for one another (a deadlock), and the server chose this one to give way. ${advice}.`,
    'deadlock',
    state,
    { key, cause },
  );
}

/** @param begin the statement that opens a transaction */
export function notInTransaction(key: string, begin: string, cause: unknown): LockOptionsError {
  return optionError(
    PLACE,
    `tx is not in a transaction, so the lock on "${key}" would end at once. Run ${begin} first, ` +
      'or hand over the transaction that your library opened',
    cause,
  );
}

export function toLockError(
  cause: unknown,
  key: string,
  { missing, permanent }: { readonly missing: readonly unknown[]; readonly permanent: readonly unknown[] },
): LockUnavailableError {
  const { state, errno } = serverError(cause);
  const isOneOf = (codes: readonly unknown[]): boolean => codes.includes(state) || codes.includes(errno);
  const message = cause instanceof Error ? cause.message : String(cause);
  const hint = isOneOf(missing) ? ' Create what transactionSchema() gives.' : '';
  const retryable = !isOneOf([...missing, ...permanent]);
  return new LockUnavailableError(`"${key}" could not be locked: ${message}.${hint}`, { key, cause, retryable });
}

/** What a server said is wrong, in its own terms. */
export interface ServerError {
  /** PostgreSQL's SQLSTATE. */
  readonly state: string | undefined;
  /** MySQL's and MariaDB's number. */
  readonly errno: number | undefined;
}

// Where libraries keep the driver's own error: TypeORM, MikroORM and Drizzle, Objection, Sequelize, Prisma and its driver adapters.
const WRAPPERS = ['driverError', 'cause', 'previous', 'nativeError', 'original', 'meta', 'driverAdapterError'];
const DEEPEST = 5;

/** Looks for the server's code in an error, and in what it wraps. */
export function serverError(error: unknown, depth = 0): ServerError {
  if (typeof error !== 'object' || error === null || depth > DEEPEST) return { state: undefined, errno: undefined };
  const fields = error as Readonly<Record<string, unknown>>;
  // Prisma's adapters have `originalCode` where they give the error a name of their own, such as that of a deadlock.
  const codes = [fields['originalCode'], fields['code'], fields['errno']];
  const found = { state: codes.find(isState), errno: codes.map(numberOf).find((number) => number !== undefined) };
  if (found.state !== undefined || found.errno !== undefined) return found;
  for (const name of WRAPPERS) {
    const inner = serverError(fields[name], depth + 1);
    if (inner.state !== undefined || inner.errno !== undefined) return inner;
  }
  return found;
}

// SQLSTATEs are five characters long; P2010 is Prisma's own, EPIPE the operating system's.
function isState(code: unknown): code is string {
  return typeof code === 'string' && /^[0-9A-Z]{5}$/.test(code) && !/^(P2|E)/.test(code);
}

// The operating system's are negative. Prisma tells MySQL's as text.
function numberOf(code: unknown): number | undefined {
  const number = typeof code === 'string' && /^\d{4}$/.test(code) ? Number(code) : code;
  return typeof number === 'number' && number > 0 ? number : undefined;
}

// Only Prisma has a code for it; Knex, Kysely and TypeORM have words.
const TRANSACTION_API = 'P2028';
const ENDED =
  /^(Transaction query already complete|Transaction is already (committed|rolled back)|Query runner already released)/;

/** Whether a library refused a statement because its transaction has ended. The server was not asked then. */
export function saysTransactionEnded(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return (error as { code?: unknown }).code === TRANSACTION_API || ENDED.test(error.message);
}
