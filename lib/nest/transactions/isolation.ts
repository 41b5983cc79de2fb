// At REPEATABLE READ, a transaction keeps reading from the snapshot of its first read, which can be older than its
// lock. No server tells whether there is one yet, so the level alone decides.
import { within } from '../../core/deadline.js';
import { enclosingTransactions, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { transactionOf } from '../../sql-access/executor.js';
import { readText } from '../../sql-access/results.js';
import { unlessItThrows } from '../../utils/members.js';
import { CurrentRequest } from '../interceptors/current-request.js';
import { isOpenTransaction } from './libraries.js';

/** The statement may be queued behind a stream of rows, which only the caller can end. */
const QUERY_TIMEOUT_MS = 2_000;

/** A query for the level that starts no snapshot, and the level of a server with its stock configuration. */
const LEVELS = {
  postgres: { query: 'SHOW transaction_isolation', stock: 'read committed' },
  // It reports only the default of the session. Before MariaDB 11.1, the variable has the second name.
  mysql: {
    query: "SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')",
    stock: 'repeatable read',
  },
};

/** An SQL transaction that has begun. */
export interface Begin {
  readonly tx: unknown;
  /** The level that its library has set. Otherwise, the server is asked once. */
  level?: unknown;
}

/** By the `Transaction` in which they have begun, or else by the `ExecutionContext` whose interceptor has. */
const begins = new WeakMap<object, Begin>();

/** Returns a function that records the transaction which the running code is about to begin, if a lock can be in it. */
export function expectBegin(level: unknown): ((tx: unknown) => void) | undefined {
  const owner = TransactionScope.current()?.transaction ?? CurrentRequest.get()?.context;
  if (owner === undefined) return undefined;
  // keepLocks() can have several, one after the other.
  return (tx) => {
    if (openBeginOf(owner) === undefined && isOpenTransaction(tx)) begins.set(owner, { tx, level });
  };
}

export function openBeginOf(owner: object): Begin | undefined {
  const begin = begins.get(owner);
  return isOpenTransaction(begin?.tx) ? begin : undefined;
}

/**
 * Returns whether the innermost SQL transaction of the running code has `REPEATABLE READ`.
 *
 * @param fallback returns that transaction if no library has reported one in an enclosing callback
 */
export async function isInRepeatableRead(fallback: () => Promise<Begin | undefined>): Promise<boolean> {
  const owner = enclosingTransactions().find((each) => each.isolationLevel ?? openBeginOf(each));
  if (owner?.isolationLevel !== undefined) return isRepeatableRead(owner.isolationLevel);
  const begin = owner ? openBeginOf(owner) : await fallback();
  // The library may be on a database that the package does not know.
  const session = begin && unlessItThrows(() => transactionOf(begin.tx, 'a lock'));
  if (begin === undefined || session === undefined || session.dialect === 'sqlite') return false;
  const { query, stock } = LEVELS[session.dialect];
  begin.level ??= within(session.query(query), QUERY_TIMEOUT_MS, 'the isolation level')
    // By position, because a hook of the application can rename the column.
    .then((rows) => readText(Object.values((rows as [object])[0]).at(-1), 'level'))
    // PostgreSQL answers no query once a statement of the transaction has failed.
    .catch(() => stock);
  return isRepeatableRead(await begin.level);
}

/** Accepts the spelling of every library and server. */
function isRepeatableRead(level: unknown): boolean {
  return typeof level === 'string' && /^repeatable.?read$/i.test(level);
}
