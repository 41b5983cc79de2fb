import { Transaction } from '../../core/engine/transactions/transaction.js';
import { optionError } from '../../core/options/index.js';
import { nextMoment } from '../../utils/moment.js';
import type { DriverConnection, Step } from './driver.js';
import { currentOwner } from './owner.js';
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
  snapshotAt?: number;
  /** The level that a statement has set. Otherwise, the server is asked once. */
  level?: unknown;
}

const connectionsOfOwner = new WeakMap<object, Set<WatchedConnection>>();

export const connectionsOf = (owner: object | undefined): WatchedConnection[] => [
  ...((owner && connectionsOfOwner.get(owner)) ?? []),
];

export function driverTransactionsOf(owner: object | undefined): DriverTransaction[] {
  return connectionsOf(owner).flatMap(({ open }) => (open && open.owner === owner ? [open] : []));
}

/** Follows the transactions of one connection, and refuses the statements that would defeat a lock or a record. */
export class WatchedConnection {
  /** The open transaction, or else the one that the last statement may have begun. */
  #current: DriverTransaction | undefined;

  /** Whether a commit has been sent, and the connection has not been idle since. */
  #isCommitting = false;

  constructor(private readonly connection: DriverConnection) {}

  get open(): DriverTransaction | undefined {
    return this.connection.state() === 'open' ? this.#current : undefined;
  }

  get isCommitting(): boolean {
    return (this.#isCommitting &&= this.connection.state() === 'open');
  }

  admit({ kind, level }: Step): Error | undefined {
    const { open, isCommitting } = this;
    if (kind === 'commit' || kind === 'rollback') {
      // Cleared before the reply, because the connection's next user can queue a statement meanwhile.
      this.#current = undefined;
      this.#isCommitting = isCommitting || kind === 'commit';
      return open && kind === 'commit' ? refusalOfCommit(open) : undefined;
    }
    const transaction = open ?? this.#begin(kind === 'control' || level !== undefined);
    if (level !== undefined) transaction.level = level;
    if (kind === 'control') return undefined;
    for (let call = WatchedCall.current(); call !== undefined; call = call.outer) {
      const refusal = call.hasEnded ? undefined : refusalOfWork(transaction, call, open !== undefined);
      if (refusal !== undefined) return refusal;
    }
    transaction.snapshotAt ??= nextMoment();
    return undefined;
  }

  #begin(isControl: boolean): DriverTransaction {
    const { dialect, tx } = this.connection;
    const previous = this.#current;
    // An idle connection must not keep the request of its last query in memory.
    const mayBegin = isControl || this.connection.state() === 'implicit';
    const owner = mayBegin ? currentOwner() : undefined;
    if (owner !== undefined) connectionsOfOwner.getOrInsertComputed(owner, () => new Set()).add(this);
    // On MySQL, the level is set before the begin.
    const level = dialect === 'mysql' && previous?.snapshotAt === undefined ? previous?.level : undefined;
    const begunIn = mayBegin ? WatchedCall.current() : undefined;
    return (this.#current = { dialect, tx, since: nextMoment(), owner, begunIn, level });
  }
}

function refusalOfWork(transaction: DriverTransaction, call: WatchedCall, isOpen: boolean): Error | undefined {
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
  const isItsOwn = isOpen && (isFollowed || begunIn?.isWithin(call));
  if (isItsOwn && call.kind === 'lock' && !call.isHandler) transaction.lock ??= call;
  call.hasAllowedStatement = true;
  return undefined;
}

function refusalOfCommit({ owner, lock }: DriverTransaction): Error | undefined {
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
