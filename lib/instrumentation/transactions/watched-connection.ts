import { Transaction } from '../../core/engine/transactions/transaction.js';
import { optionError } from '../../core/options/index.js';
import { nextMoment } from '../../utils/moment.js';
import type { ConnectionState, DriverConnection } from './driver.js';
import { currentOwner } from './owner.js';
import { LEFT_OPEN, OLD_SNAPSHOT } from './refusals.js';
import type { Step } from './steps.js';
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

const connectionsOfOwner = new WeakMap<object, Set<WatchedConnection>>();

export const connectionsOf = (owner: object | undefined): WatchedConnection[] => [
  ...((owner && connectionsOfOwner.get(owner)) ?? []),
];

export function driverTransactionsOf(owner: object | undefined): DriverTransaction[] {
  return connectionsOf(owner).flatMap(({ open }) => (open && open.owner === owner ? [open] : []));
}

/** An error in place of a statement, which must not be sent. */
export interface Refusal {
  readonly error: Error;
  /** Whether the statement is a commit, in whose place the driver must roll back. */
  readonly rollsBack: boolean;
}

/**
 * Follows the transactions of one connection, and refuses the statements that would defeat a lock or a record.
 *
 * A statement can be queued behind others, so their text says in which transaction it will run. Once the server has
 * answered them all, its state outranks the text.
 */
export class WatchedConnection {
  #open: DriverTransaction | undefined;
  /** The transaction that the last statement has begun if the server says so, although its text does not. */
  #possible: DriverTransaction | undefined;
  /** On MySQL, the level is set before the begin. */
  #nextLevel: string | undefined;
  /** Whether an error may have ended the open transaction. The next reply tells. */
  #isInDoubt = false;
  /** The call that has sent a statement during that doubt. */
  #uncheckedCall: WatchedCall | undefined;
  /** Whether a commit has been sent, and not answered. */
  isCommitting = false;

  constructor(
    private readonly connection: DriverConnection,
    state: ConnectionState,
  ) {
    // It has begun before the watch.
    if (state === 'open') this.#open = { ...connection, since: 0, snapshotAt: 0, owner: undefined, begunIn: undefined };
  }

  get open(): DriverTransaction | undefined {
    return this.#open;
  }

  /** Must be called before each query is sent. */
  admit(steps: readonly Step[]): Refusal | undefined {
    let ended: DriverTransaction | undefined;
    for (const { kind, level, chains } of steps) {
      let error: Error | undefined;
      if (kind === 'begin') this.#begin(chains ? ended?.level : level);
      else if (kind === 'control') this.#setLevel(level);
      else if (kind === 'work') error = this.#work();
      else if (kind !== 'rollback-to-savepoint') {
        ended = this.#end();
        // With MySQL's completion_type, an end also begins a transaction.
        this.#possible = this.#create();
        this.isCommitting ||= kind === 'commit';
        if (kind === 'commit' && ended) error = refusalOfCommit(ended);
      }
      if (error !== undefined) return { error, rollsBack: kind === 'commit' };
    }
    return undefined;
  }

  /**
   * Must be called for each reply, before its caller continues.
   *
   * @param isLast whether no further query has been sent
   */
  onReply(state: ConnectionState, isLast: boolean): void {
    if (isLast || state === 'idle') this.isCommitting = false;
    if (!isLast) return;
    if (state === 'idle') this.#open = undefined;
    else if (state === 'open' && this.#open) refusalOfCalls(this.#open, this.#uncheckedCall);
    else if (state === 'open') this.#setOpen(this.#possible ?? this.#create());
    // An idle connection must not keep the request of its last query in memory.
    this.#possible = this.#uncheckedCall = undefined;
    this.#isInDoubt = state === 'unknown' && this.#open !== undefined;
  }

  /** Starts afresh, because a connection can return to its pool with a transaction that is not its next user's. */
  #begin(level: unknown): void {
    const earlier = this.#end();
    const transaction = this.#create();
    // PostgreSQL only warns of a second begin, and stays in the first transaction. MySQL commits that.
    if (earlier?.dialect === 'postgres')
      [transaction.snapshotAt, transaction.level] = [earlier.snapshotAt, earlier.level];
    transaction.level = level ?? transaction.level;
    this.#setOpen(transaction);
  }

  #end(): DriverTransaction | undefined {
    const ended = this.#open;
    this.#open = this.#possible = this.#uncheckedCall = undefined;
    this.#isInDoubt = false;
    return ended;
  }

  #setLevel(level: string | undefined): void {
    if (level === undefined) return;
    // MySQL refuses that in a transaction, and PostgreSQL ignores it outside one.
    if (this.connection.dialect === 'mysql') this.#nextLevel = this.#open ? undefined : level;
    else if (this.#open) this.#open.level = level;
  }

  #work(): Error | undefined {
    const transaction = this.#open ?? (this.#possible = this.#create());
    const call = WatchedCall.current();
    if (this.#isInDoubt) this.#uncheckedCall = call;
    const refusal = this.#isInDoubt ? undefined : refusalOfCalls(transaction, call);
    if (refusal === undefined) transaction.snapshotAt ??= nextMoment();
    return refusal;
  }

  #create(): DriverTransaction {
    const { dialect, tx } = this.connection;
    const level = this.#nextLevel;
    this.#nextLevel = undefined;
    return { dialect, tx, since: nextMoment(), owner: currentOwner(), begunIn: WatchedCall.current(), level };
  }

  #setOpen(transaction: DriverTransaction): void {
    this.#open = transaction;
    if (transaction.owner) connectionsOfOwner.getOrInsertComputed(transaction.owner, () => new Set()).add(this);
  }
}

function refusalOfCalls(transaction: DriverTransaction, innermost: WatchedCall | undefined): Error | undefined {
  for (let call = innermost; call !== undefined; call = call.outer) {
    const refusal = call.hasEnded ? undefined : refusalOfWork(transaction, call);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function refusalOfWork(transaction: DriverTransaction, call: WatchedCall): Error | undefined {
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
