// Decides whether a statement would defeat a lock or a record.
import { Transaction } from '../../core/engine/transactions/transaction.js';
import { optionError } from '../../core/options/index.js';
import { asyncStack } from '../../utils/async-stack.js';
import type { DriverConnection } from './driver.js';
import {
  LEFT_OPEN,
  OLD_SNAPSHOT,
  RECORD_IN_TRANSACTION,
  SHARED_QUEUE,
  USED_FROM_OUTSIDE,
  USED_UNFOLLOWED,
} from './refusals.js';
import { hasBegunInTest } from './test-transactions.js';
import { WatchedCall } from './watched-call.js';

const PRISMA_ADAPTER = /@prisma[\\/]adapter-/;

/** A transaction, as its driver shows it. */
export interface DriverTransaction {
  readonly dialect: DriverConnection['dialect'];
  readonly tx: object;
  readonly since: number;
  /** Whether it may have begun before the watch, which older drivers do not show. */
  readonly mayBeOlder?: boolean;
  readonly owner: object | undefined;
  readonly begunIn: WatchedCall | undefined;
  /** A lock under which it has worked, and before whose end it must commit. */
  lock?: WatchedCall;
  /** The moment of its first statement that may have taken a snapshot. */
  snapshotAt?: number | undefined;
  /** The level that a statement has set. Otherwise, the server is asked once. */
  level?: unknown;
}

export function refusalOfWork(transaction: DriverTransaction, innermost: WatchedCall | undefined): Error | undefined {
  if (hasBegunInTest(transaction)) return undefined;
  for (let call = innermost; call !== undefined; call = call.outer) {
    const refusal = call.hasEnded ? undefined : refusalForCall(transaction, call);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function refusalForCall(transaction: DriverTransaction, call: WatchedCall): Error | undefined {
  const { since, owner, begunIn } = transaction;
  const isFollowed = owner instanceof Transaction && call.transaction?.isWithin(owner) === true;
  const isItsOwn = isFollowed || begunIn?.isWithin(call) === true;
  const isOfOtherContext = !isItsOwn && owner instanceof Transaction && owner.isOpen;
  if (call.stale?.has(transaction)) return call.refuse(OLD_SNAPSHOT);
  if (since < (isOfOtherContext ? (call.handlerSince ?? call.since) : call.coversSince))
    return refusalOfOutlasting(transaction, call, isOfOtherContext);
  if (isOfOtherContext) return undefined;
  if (isFollowed && since < call.since) call.onWorkIn?.(owner);
  if (isItsOwn && call.kind === 'lock' && call.handlerSince === undefined) transaction.lock ??= call;
  call.hasAllowedStatement = true;
  return undefined;
}

/**
 * Handles a statement in a transaction that can outlast the call. The async context does not prove that the statement
 * is the call's, because a shared queue runs one caller's task in the context of another. So it is refused only if a
 * call awaits it. Otherwise it runs, and at most the call fails.
 *
 * @param isOfOtherContext whether the module follows the transaction, but the call is not in its async context
 */
function refusalOfOutlasting(
  { owner, begunIn }: DriverTransaction,
  call: WatchedCall,
  isOfOtherContext: boolean,
): Error | undefined {
  const problemOfLock = isOfOtherContext ? USED_FROM_OUTSIDE : USED_UNFOLLOWED;
  const problem = call.kind === 'lock' ? problemOfLock : RECORD_IN_TRANSACTION;
  const hasOtherCall =
    (begunIn !== undefined && !begunIn.hasEnded && !call.isWithin(begunIn)) ||
    (isOfOtherContext && WatchedCall.isRunningIn(owner as Transaction));
  // The transaction has a locked call of its own, and the stack does not show which of the two awaits the statement.
  if (hasOtherCall) {
    // After an allowed statement, a doubt has no effect, so the stack is not read.
    if (!call.hasAllowedStatement && (!isOfOtherContext || WatchedCall.isAwaiting(asyncStack()))) call.doubt(problem);
    return undefined;
  }
  const stack = asyncStack();
  if (WatchedCall.isAwaiting(stack)) return call.refuse(problem);
  // Prisma 7 sends all statements of one tick in the async context of the first.
  if (stack.some((frame) => PRISMA_ADAPTER.test(frame.getFileName() ?? ''))) call.doubt(problem);
  else if (!isOfOtherContext) call.refuse(`${problem}. ${SHARED_QUEUE}`);
  // A queue may have run the whole call in the context of another transaction.
  else if (call.transaction !== undefined) call.doubt(problem);
  return undefined;
}

export function refusalOfCommit({ owner, lock }: DriverTransaction): Error | undefined {
  // Background work that the call has started is not meant to be under its lock.
  if (lock?.hasEnded && !lock.keepers.some(({ isOpen }) => isOpen) && !WatchedCall.current()?.isWithin(lock))
    return optionError(lock.callSite, LEFT_OPEN);
  return owner instanceof Transaction && owner.commitsInCallback ? owner.refusalOfCommit() : undefined;
}
