// At some levels, a transaction keeps reading from the snapshot of its first read, which can be older than its lock.
import { within } from '../../core/deadline.js';
import { enclosingTransactions } from '../../core/engine/transactions/transaction.js';
import { transactionOf } from '../../sql-access/executor.js';
import { readText } from '../../sql-access/results.js';
import { unlessItThrows } from '../../utils/members.js';
import { isOpenTransaction } from './open-transaction.js';
import { currentOwner } from './owner.js';
import type { DriverTransaction } from './statement-checks.js';
import { driverTransactionsOf } from './watched-connection.js';

/** The statement may be queued behind a stream of rows, which only the caller can end. */
const QUERY_TIMEOUT_MS = 2_000;

/** Queries that start no snapshot, and the default level of each server. */
const LEVELS = {
  postgres: { query: 'SHOW transaction_isolation', stock: 'read committed' },
  // Reports only the session's default. Before MariaDB 11.1, the variable has the second name.
  mysql: {
    query: "SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')",
    stock: 'repeatable read',
  },
};

/** A transaction, as its ORM shows it. */
export interface LibraryTransaction {
  readonly tx: unknown;
  /** The level that its library has set. Otherwise, the server is asked once. */
  level?: unknown;
}

/** By their owner: see {@link currentOwner}. */
const libraryTransactions = new WeakMap<object, LibraryTransaction>();

/** Returns a function that records the transaction that is about to begin, if a lock can be in it. */
export function expectBegin(level: unknown): ((tx: unknown) => void) | undefined {
  const owner = currentOwner();
  if (owner === undefined) return undefined;
  // keepLocks() can have several transactions in sequence.
  return (tx) => {
    if (libraryTransactionOf(owner) === undefined && isOpenTransaction(tx))
      libraryTransactions.set(owner, { tx, level });
  };
}

export function libraryTransactionOf(owner: object): LibraryTransaction | undefined {
  const begin = libraryTransactions.get(owner);
  return isOpenTransaction(begin?.tx) ? begin : undefined;
}

/**
 * Returns whether the level of the innermost SQL transaction rules out a lock. `REPEATABLE READ` does, and so does
 * PostgreSQL's `SERIALIZABLE` unless the driver shows whether it has a snapshot.
 *
 * @param fallback returns that transaction if no library has reported one
 */
export async function hasUnsafeLevel(fallback: () => Promise<LibraryTransaction | undefined>): Promise<boolean> {
  const owner = enclosingTransactions().find((each) => each.isolationLevel ?? libraryTransactionOf(each));
  const watched = driverTransactionsOf(owner ?? currentOwner());
  const begin = owner ? libraryTransactionOf(owner) : await fallback();
  // The library may be on a database that the package does not know.
  const dialect = begin ? unlessItThrows(() => transactionOf(begin.tx, 'a lock').dialect) : 'postgres';
  if (dialect === undefined || dialect === 'sqlite') return false;
  // The driver's transaction keeps the server's answer for the check of its snapshot.
  const asked = begin && watched.length === 1 ? watched[0] : begin;
  const level = owner?.isolationLevel ?? (await (begin?.level ?? (asked && levelOf(asked))));
  return hasOneSnapshot(level, dialect === 'postgres' && watched.length === 0);
}

export async function keepsSnapshot(transaction: DriverTransaction): Promise<boolean> {
  const { dialect } = transaction;
  return dialect === 'mongodb' || hasOneSnapshot(await levelOf(transaction), dialect === 'postgres');
}

function levelOf(begin: LibraryTransaction): unknown {
  if (begin.level) return begin.level;
  const session = unlessItThrows(() => transactionOf(begin.tx, 'a lock'));
  if (session === undefined || session.dialect === 'sqlite') return undefined;
  const { query, stock } = LEVELS[session.dialect];
  return (begin.level = within(session.query(query), QUERY_TIMEOUT_MS, 'the isolation level')
    // By position, because a hook of the application can rename the column.
    .then((rows) => readText(Object.values((rows as [object])[0]).at(-1), 'level'))
    // PostgreSQL answers no query once a statement of the transaction has failed.
    .catch(() => stock));
}

/** Accepts the spelling of every library and server. On MySQL, each read at `SERIALIZABLE` locks the latest row. */
function hasOneSnapshot(level: unknown, evenIfSerializable: boolean): boolean {
  return typeof level === 'string' && (/^repeatable/i.test(level) || (evenIfSerializable && /^serial/i.test(level)));
}
