// Finds the server's error in what a driver or an ORM throws.
import { isObject } from '../core/options/index.js';

interface ServerError {
  /** PostgreSQL's SQLSTATE. */
  readonly state: string | undefined;
  readonly errno: number | undefined;
}

// Where TypeORM, MikroORM, Drizzle, Objection, Sequelize and Prisma keep the driver's error.
const WRAPPERS = ['driverError', 'cause', 'previous', 'nativeError', 'original', 'meta', 'driverAdapterError'];
const MAX_DEPTH = 5;

function* unwrapped(error: unknown, depth = 0): Generator<Readonly<Record<string, unknown>>> {
  if (!isObject(error) || depth > MAX_DEPTH) return;
  yield error;
  for (const name of WRAPPERS) yield* unwrapped(error[name], depth + 1);
}

export function serverError(error: unknown): ServerError {
  for (const { originalCode, code, errno } of unwrapped(error)) {
    // Prisma's adapters move the code of a known error to `originalCode`.
    const codes = [originalCode, code, errno];
    const found = { state: codes.find(isState), errno: codes.map(numberOf).find((number) => number !== undefined) };
    if (found.state !== undefined || found.errno !== undefined) return found;
  }
  return { state: undefined, errno: undefined };
}

/** Searches the messages, because SQLite's drivers have no error codes in common. */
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

// Only Prisma has a code for an ended transaction.
const TRANSACTION_API = 'P2028';
const ENDED =
  /^(Transaction query already complete|Transaction is already (committed|rolled back)|Query runner already released|(commit|rollback) has been called on this transaction)/;

/** Whether a library rejected a statement, without sending it, because its transaction has ended. */
export function saysTransactionEnded(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return (error as { code?: unknown }).code === TRANSACTION_API || ENDED.test(error.message);
}
