// Decides whether a statement would defeat a lock or a record.
import { Transaction } from '../../core/engine/transactions/transaction.js';
import { optionError } from '../../core/options/index.js';
import type { DriverConnection } from './driver.js';
import { LEFT_OPEN, OLD_SNAPSHOT } from './refusals.js';
import { WatchedCall } from './watched-call.js';

/** A transaction, as its driver shows it. */
export interface DriverTransaction {
  readonly dialect: DriverConnection['dialect'];
  readonly tx: object;
  readonly since: number;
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
  for (let call = innermost; call !== undefined; call = call.outer) {
    const refusal = call.hasEnded ? undefined : refusalForCall(transaction, call);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function refusalForCall(transaction: DriverTransaction, call: WatchedCall): Error | undefined {
  const { since, owner, begunIn } = transaction;
  const isFollowed = owner instanceof Transaction && call.transaction?.isWithin(owner) === true;
  if (since < call.since) {
    // The statement is another caller's, which a shared queue has sent in this async context.
    if (owner instanceof Transaction && owner.isOpen && !isFollowed) return undefined;
    if (call.stale?.has(transaction)) return call.refuse(OLD_SNAPSHOT);
    if (since < call.coversSince) {
      if (!isSentByPrisma7()) return call.refuse();
      call.hasDoubtfulStatement = true;
      return undefined;
    }
    if (isFollowed) call.onWorkIn?.(owner);
  }
  const isItsOwn = isFollowed || begunIn?.isWithin(call);
  if (isItsOwn && call.kind === 'lock' && !call.isHandler) transaction.lock ??= call;
  call.hasAllowedStatement = true;
  return undefined;
}

export function refusalOfCommit({ owner, lock }: DriverTransaction): Error | undefined {
  // Background work that the call has started is not meant to be under its lock.
  if (lock?.hasEnded && !lock.keepers.some(({ isOpen }) => isOpen) && !WatchedCall.current()?.isWithin(lock))
    return optionError(lock.callSite, LEFT_OPEN);
  return owner instanceof Transaction && owner.commitsInCallback ? owner.refusalOfCommit() : undefined;
}

/** Prisma 7 sends all statements of one tick in the async context of the first. */
function isSentByPrisma7(): boolean {
  // Bun lacks util.getCallSites().
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 30;
  const { stack = '' } = new Error();
  Error.stackTraceLimit = stackTraceLimit;
  return /@prisma[\\/]adapter-/.test(stack);
}
