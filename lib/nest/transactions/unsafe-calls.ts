// Refuses the calls whose lock or record a transaction would defeat. Most calls are in none, and get no promise.
import type { ExecutionContext } from '@nestjs/common';
import { limitOf } from '../../core/engine/calls/lock-request.js';
import { enclosingTransactions, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { isObject, optionError, type LockOptions } from '../../core/options/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { executorOf } from '../../sql-access/executor.js';
import { isMysqlConnection } from '../../sql-access/libraries/mysql2.js';
import { MYSQL_STATUS } from '../../sql-access/results.js';
import { fieldOf, hasMembers, unlessItThrows } from '../../utils/members.js';
import { isInRepeatableRead, openBeginOf, type Begin } from './isolation.js';
import { isOpenTransaction } from './libraries.js';

/** The usual names of a transaction in an object of options, a request or a repository. */
const FIELDS = 'transaction tx trx session manager entityManager em queryRunner client connection db'.split(' ');

const UNRELATED = 'If the lock protects nothing that the transaction reads or writes, set ignoreTransaction: true';

const OLD_SNAPSHOT =
  "it was called in a transaction with REPEATABLE READ (MySQL's default), in which one earlier read hides the commit of " +
  "the lock's previous holder. Begin that transaction with READ COMMITTED. If you have set that level where the module " +
  `cannot see it, as with SET TRANSACTION, wrap the transaction in keepLocks(() => …, { isolationLevel: 'READ COMMITTED' }). ${UNRELATED}`;

const UNFOLLOWED =
  'an argument is an open transaction whose commit the module cannot see, so the lock would end before it. Wrap that ' +
  'transaction in keepLocks(() => …), from its begin to its commit, and on MySQL begin it with READ COMMITTED. ' +
  `Or replace this lock with lockInTransaction(), in all code that uses its key. ${UNRELATED}`;

const RECORD_IN_TRANSACTION =
  'it was called in an open transaction, whose rollback would undo the work and leave the record. Begin the transaction ' +
  'inside the call, or use onceInTransaction(), which starts without records. If a rollback does not undo the work, ' +
  'as with a charge or an e-mail, set ignoreTransaction: true';

export interface LockUse {
  readonly keys: readonly string[];
  readonly options: LockOptions | undefined;
  readonly callSite: string;
  /** Cancels the wait of a locked method. */
  readonly signal?: AbortSignal | undefined;
  /** The arguments of a locked method. */
  readonly args?: readonly unknown[];
  /** Set for the lock of a handler, which outlasts its interceptors, and so a transaction that they commit. */
  readonly handler?: ExecutionContext | undefined;
}

/** Rejects with `LockOptionsError` if the lock would end before the commit, or the snapshot can be older than it. */
export function checkLock(runtime: LockRuntime, use: LockUse): Promise<void> | undefined {
  const { keys, callSite, args = [], handler } = use;
  const isFollowed = TransactionScope.current() !== undefined;
  const intercepted = handler && openBeginOf(handler);
  const passed = transactionsIn(args);
  if (!isFollowed && intercepted === undefined && passed.length === 0) return undefined;
  const options = runtime.resolve(use.options, callSite);
  if (!options.enabled || options.ignoreTransaction || limitOf(options) > 1) return undefined;
  if (options.reentrant && keys.every((key) => runtime.engine.chain.current(key))) return undefined;
  if (!isFollowed && handler === undefined) return refuseIf(firstOpen(passed), callSite, UNFOLLOWED);
  return refuseIf(
    isInRepeatableRead(async () => intercepted ?? (await firstOpen(passed))),
    callSite,
    OLD_SNAPSHOT,
  );
}

/**
 * Rejects with `LockOptionsError` if an idempotent call is in a transaction. Only the application knows whether a
 * rollback undoes the work: keeping the record could lose it, and deleting the record could repeat a charge.
 */
export function checkRecord(callSite: string, args: readonly unknown[] = []): Promise<void> | undefined {
  if (enclosingTransactions().length > 0) return Promise.reject(optionError(callSite, RECORD_IN_TRANSACTION));
  const passed = transactionsIn(args);
  return passed.length === 0 ? undefined : refuseIf(firstOpen(passed), callSite, RECORD_IN_TRANSACTION);
}

async function refuseIf(isUnsafe: Promise<unknown>, callSite: string, problem: string): Promise<void> {
  if (await isUnsafe) throw optionError(callSite, problem);
}

/** Returns the open transactions among the arguments and their fields, and the connections that may be one. */
function transactionsIn(args: readonly unknown[]): object[] {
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
async function firstOpen(candidates: readonly object[]): Promise<Begin | undefined> {
  for (const tx of candidates) {
    if (!isMysqlConnection(tx)) return { tx };
    const reply = await unlessItThrows(() => executorOf(tx, 'a lock'))?.query('DO 0');
    if (isObject(reply) && (Number(reply['serverStatus']) & MYSQL_STATUS.inTransaction) !== 0) return { tx };
  }
  return undefined;
}
