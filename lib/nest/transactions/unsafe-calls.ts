// Refuses the calls whose lock or record a transaction would defeat.
import { limitOf } from '../../core/engine/lock-request.js';
import { enclosingTransactions, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { isObject, optionError, type LockOptions } from '../../core/options/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { executorOf } from '../../sql/executor.js';
import { isInRepeatableRead } from './isolation.js';
import { fieldOf, hasMembers, isMysqlConnection, isOpenTransaction, unlessItThrows } from './library-objects.js';

/** The usual names of a transaction in an object of options, a request or a repository. */
const FIELDS = ['transaction', 'session', 'manager', 'entityManager', 'queryRunner', 'em', 'tx', 'trx'];

/** `SERVER_STATUS_IN_TRANS` of MySQL's protocol. */
const IN_TRANSACTION = 1;

const UNRELATED = 'If the lock protects nothing that the transaction reads or writes, set ignoreTransaction: true';

/** Most calls are in no transaction, and must not wait for a promise to learn that. */
type Answer = boolean | Promise<boolean>;

interface LockUse {
  readonly keys: string | readonly string[];
  readonly options: LockOptions | undefined;
  readonly callSite: string;
  /** The arguments of a locked method. */
  readonly args?: readonly unknown[];
}

/**
 * Checks that a lock can protect the transaction of its call.
 *
 * @returns a promise if the database must be asked
 * @throws LockOptionsError if the lock would end before the commit, or the transaction could read an older snapshot
 */
export function checkLock(runtime: LockRuntime, use: LockUse): Promise<void> | undefined {
  const { keys, callSite, args = [] } = use;
  const isFollowed = TransactionScope.current() !== undefined;
  const passed = isFollowed ? [] : transactionsIn(args);
  if (!isFollowed && passed.length === 0) return undefined;
  const options = runtime.resolve(use.options, callSite);
  if (!options.enabled || options.ignoreTransaction || limitOf(options) > 1) return undefined;
  if (options.reentrant && [keys].flat().every((key) => runtime.engine.chain.current(key))) return undefined;
  if (isFollowed) {
    return refuseIf(
      isInRepeatableRead(),
      callSite,
      "it was called in a transaction with REPEATABLE READ (MySQL's default), in which one earlier read hides the commit of " +
        `the lock's previous holder. Begin that transaction with READ COMMITTED, or inside the lock. ${UNRELATED}`,
    );
  }
  return refuseIf(
    isAnyOpen(passed),
    callSite,
    'an argument is an open transaction whose commit the module cannot see, so the lock would end before it. Wrap that ' +
      'transaction in keepLocks(() => …), from its begin to its commit, and on MySQL begin it with READ COMMITTED. ' +
      `Or replace this lock with lockInTransaction(), in all code that uses its key. ${UNRELATED}`,
  );
}

/**
 * Checks that no rollback can undo the work of an idempotent call. Only the application knows whether one would:
 * keeping the record could lose the work, and deleting it could repeat a charge.
 *
 * @returns a promise if the database must be asked
 * @throws LockOptionsError if the call is in a transaction
 */
export function checkRecord(callSite: string, args: readonly unknown[] = []): Promise<void> | undefined {
  return refuseIf(
    enclosingTransactions().length > 0 || isAnyOpen(transactionsIn(args)),
    callSite,
    'it was called in an open transaction, whose rollback would undo the work and leave the record. Begin the transaction ' +
      'inside the call, or use onceInTransaction(), which starts without records. If a rollback does not undo the work, ' +
      'as with a charge or an e-mail, set ignoreTransaction: true',
  );
}

function refuseIf(isUnsafe: Answer, callSite: string, problem: string): Promise<void> | undefined {
  if (typeof isUnsafe !== 'boolean') return isUnsafe.then((answer) => refuseIf(answer, callSite, problem));
  if (isUnsafe) throw optionError(callSite, problem);
  return undefined;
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
function isAnyOpen(transactions: readonly object[]): Answer {
  if (transactions.length === 0) return false;
  if (!transactions.every(isMysqlConnection)) return true;
  const isOpen = async (connection: object): Promise<boolean> => {
    const reply = await unlessItThrows(() => executorOf(connection, 'a lock'))?.query('DO 0');
    return isObject(reply) && (Number(reply['serverStatus']) & IN_TRANSACTION) !== 0;
  };
  return Promise.all(transactions.map(isOpen)).then((answers) => answers.includes(true));
}
