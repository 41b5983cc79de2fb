import { Transaction } from '../../core/engine/transactions/transaction.js';
import { nextMoment } from '../../utils/moment.js';
import { Changes } from '../changes.js';
import type { ConnectionState, DriverConnection } from './driver.js';
import { currentOwner } from './owner.js';
import { refusalOfCommit, refusalOfWork, type DriverTransaction } from './statement-checks.js';
import type { Step } from './steps.js';
import { WatchedCall } from './watched-call.js';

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
  /** Becomes the open transaction if the reply shows that the last statement has begun one, as a `CALL` can. */
  #possible: DriverTransaction | undefined;
  /** On MySQL, the level is set before the begin. */
  #nextLevel: string | undefined;
  /** Whether an error may have ended the open transaction. The next reply tells. */
  #isInDoubt = false;
  /** The call that has sent a statement during that doubt. */
  #uncheckedCall: WatchedCall | undefined;
  /** Whether any reply has shown the state since the watch began. */
  #hasKnownState = false;
  /** Whether a commit has been sent, and not answered. */
  isCommitting = false;

  constructor(
    private readonly connection: DriverConnection,
    state: ConnectionState,
  ) {
    // The transaction has begun before the watch, so it is older than any call.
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
    // The statement has already run, so a refusal only fails its call.
    else if (state === 'open' && this.#open) refusalOfWork(this.#open, this.#uncheckedCall);
    else if (state === 'open')
      this.#setOpen({ ...(this.#possible ?? this.#create()), mayBeOlder: !this.#hasKnownState });
    this.#hasKnownState ||= state !== 'unknown';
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
    const refusal = this.#isInDoubt ? undefined : refusalOfWork(transaction, call);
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
    const { owner } = transaction;
    if (owner) connectionsOfOwner.getOrInsertComputed(owner, () => new Set()).add(this);
    // A shutdown can revoke the locks of keepLocks(). The driver must then stay wrapped, to refuse the commit.
    if (owner instanceof Transaction && owner.isOpen && owner.commitsInCallback) owner.onEnd ??= Changes.keep();
  }
}
