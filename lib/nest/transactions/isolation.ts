// At REPEATABLE READ, a transaction keeps reading from the snapshot of its first read, which can be older than its
// lock. No server tells whether there is one yet, so the level alone decides.
import { within } from '../../core/deadline.js';
import { enclosingTransactions, type Transaction } from '../../core/engine/transactions/transaction.js';
import { transactionOf, type TransactionExecutor } from '../../sql/executor.js';
import { readText } from '../../sql/results.js';
import { isOpenTransaction, unlessItThrows } from './library-objects.js';

/** The statement may be queued behind a stream of rows, which only the caller can end. */
const QUERY_TIMEOUT_MS = 2_000;

/** The query for a session's default level, and the level of a server with its stock configuration. */
const DEFAULTS = {
  postgres: { query: "SELECT current_setting('default_transaction_isolation') AS level", stock: 'read committed' },
  // The variable of MariaDB before 11.1, and of MySQL before 5.7.20, has the second name.
  mysql: {
    query: "SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')",
    stock: 'repeatable read',
  },
};

interface Begin {
  readonly tx: unknown;
  /** The level that the library has set. MySQL does not report that of a single transaction. */
  readonly level: unknown;
  isRepeatableRead?: Promise<boolean>;
}

const begins = new WeakMap<Transaction, Begin>();
/** The pools whose sessions have another default. A refusal is not cached, so that a new setting takes effect. */
const safeOrigins = new WeakSet<object>();

/** Records how a library has begun a transaction. `keepLocks()` can have several, one after the other. */
export function noteBegin(transaction: Transaction, tx: unknown, level: unknown): void {
  if (!isOpenTransaction(begins.get(transaction)?.tx) && isOpenTransaction(tx)) begins.set(transaction, { tx, level });
}

/** Returns whether the innermost SQL transaction of the running code has `REPEATABLE READ`. */
export function isInRepeatableRead(): boolean | Promise<boolean> {
  const begin = enclosingTransactions()
    .map((transaction) => begins.get(transaction))
    .find((each) => isOpenTransaction(each?.tx));
  // The library may be on a database that the package does not know.
  const session = begin && unlessItThrows(() => transactionOf(begin.tx, 'a lock'));
  if (begin === undefined || session === undefined || session.dialect === 'sqlite') return false;
  if (begin.level) return isRepeatableRead(begin.level);
  if (safeOrigins.has(session.origin)) return false;
  return (begin.isRepeatableRead ??= isDefaultRepeatableRead(session, DEFAULTS[session.dialect]));
}

/** Asks in the transaction itself: its pool may have no other connection left. */
async function isDefaultRepeatableRead(
  session: TransactionExecutor,
  { query, stock }: { readonly query: string; readonly stock: string },
): Promise<boolean> {
  try {
    const [row] = (await within(session.query(query), QUERY_TIMEOUT_MS, 'the isolation level')) as [object];
    // By position, because a hook of the application can rename the column.
    if (isRepeatableRead(readText(Object.values(row).at(-1), 'level'))) return true;
    safeOrigins.add(session.origin);
    return false;
  } catch {
    // PostgreSQL answers no query once a statement of the transaction has failed.
    return isRepeatableRead(stock);
  }
}

/** Accepts the spelling of every library and server. */
function isRepeatableRead(level: unknown): boolean {
  return typeof level === 'string' && /^repeatable.?read$/i.test(level);
}
