// Refuses the calls whose lock or record a transaction would defeat. Most calls are in none, and get no promise.
import { limitOf } from '../../core/engine/calls/lock-request.js';
import { enclosingTransactions, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { isObject, optionError, type LockOptions } from '../../core/options/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import {
  hasUnsafeLevel,
  libraryTransactionOf,
  type LibraryTransaction,
} from '../../instrumentation/transactions/isolation.js';
import { isOpenTransaction } from '../../instrumentation/transactions/open-transaction.js';
import { PASSED_UNFOLLOWED, RECORD_IN_TRANSACTION, UNSAFE_LEVEL } from '../../instrumentation/transactions/refusals.js';
import { hasTestTransactions } from '../../instrumentation/transactions/test-transactions.js';
import { executorOf } from '../../sql-access/executor.js';
import { isMysqlConnection } from '../../sql-access/libraries/mysql2.js';
import { MYSQL_STATUS } from '../../sql-access/results.js';
import { fieldOf, hasMembers, unlessItThrows } from '../../utils/members.js';
import type { CurrentRequest } from '../interceptors/current-request.js';

/** The usual names of a transaction in options, a request or a repository. */
const FIELDS = 'transaction tx trx session manager entityManager em queryRunner client connection db sql'.split(' ');

export interface LockUse {
  readonly keys: readonly string[];
  readonly options: LockOptions | undefined;
  readonly callSite: string;
  readonly signal?: AbortSignal | undefined;
  readonly args?: readonly unknown[];
  /** Set for a handler, whose lock outlasts the transactions of its interceptors. */
  readonly handler?: CurrentRequest | undefined;
}

/** Rejects if the lock would end before the commit, or the snapshot can be older than the lock. */
export function checkLock(runtime: LockRuntime, use: LockUse): Promise<void> | undefined {
  const { keys, callSite, args = [], handler } = use;
  const isFollowed = TransactionScope.current() !== undefined;
  const intercepted = handler && libraryTransactionOf(handler.context);
  const passed = transactionsIn(args);
  if (!isFollowed && intercepted === undefined && passed.length === 0) return undefined;
  const options = runtime.resolve(use.options, callSite);
  if (!options.enabled || options.ignoreTransaction || limitOf(options) > 1) return undefined;
  if (options.reentrant && keys.every((key) => runtime.engine.chain.current(key))) return undefined;
  if (!isFollowed && handler === undefined) return refuseIf(firstOpen(passed), callSite, PASSED_UNFOLLOWED);
  if (options.ignoreSnapshot) return undefined;
  const isUnsafe = hasUnsafeLevel(async () => intercepted ?? (await firstOpen(passed)));
  return refuseIf(isUnsafe, callSite, UNSAFE_LEVEL);
}

/**
 * Rejects if an idempotent call is in a transaction. Only the application knows whether a rollback undoes the work:
 * keeping the record could lose it, and deleting the record could repeat a charge.
 */
export function checkRecord(callSite: string, args: readonly unknown[] = []): Promise<void> | undefined {
  if (enclosingTransactions().length > 0) return Promise.reject(optionError(callSite, RECORD_IN_TRANSACTION));
  const passed = transactionsIn(args);
  return passed.length === 0 ? undefined : refuseIf(firstOpen(passed), callSite, RECORD_IN_TRANSACTION);
}

async function refuseIf(isUnsafe: Promise<unknown>, callSite: string, problem: string): Promise<void> {
  if (await isUnsafe) throw optionError(callSite, problem);
}

/** Includes the connections of mysql2, which may be in a transaction. */
function transactionsIn(args: readonly unknown[]): object[] {
  if (hasTestTransactions()) return [];
  const found: object[] = [];
  const add = (value: unknown): void => {
    if (hasMembers(value) && (isOpenTransaction(value) || isMysqlConnection(value))) found.push(value);
  };
  for (const arg of args) {
    if (!hasMembers(arg)) continue;
    unlessItThrows(() => {
      add(arg);
      for (const name of FIELDS) add(fieldOf(arg, name));
    });
  }
  return found;
}

/** A connection of mysql2 does not keep its state, but each reply of the server has it. */
async function firstOpen(candidates: readonly object[]): Promise<LibraryTransaction | undefined> {
  for (const tx of candidates) {
    if (!isMysqlConnection(tx)) return { tx };
    const reply = await unlessItThrows(() => executorOf(tx, 'a lock'))?.query('DO 0');
    if (isObject(reply) && (Number(reply['serverStatus']) & MYSQL_STATUS.inTransaction) !== 0) return { tx };
  }
  return undefined;
}
