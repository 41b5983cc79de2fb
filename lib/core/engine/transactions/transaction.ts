import type { Channel } from 'node:diagnostics_channel';
import { AsyncContext } from '../../../utils/async-context.js';
import { deferErrors } from '../../../utils/deferred-errors.js';
import { endOfTurn } from '../../../utils/end-of-turn.js';
import { nextMoment } from '../../../utils/moment.js';
import { isThenable } from '../../../utils/thenable.js';
import type { Clock } from '../../contract/index.js';
import { LockLostError } from '../../errors/index.js';
import type { CallerTransaction } from '../calls/caller.js';
import { limitOf, type LockCall } from '../calls/lock-request.js';
import { lossInCallChain } from '../holding/call-chain.js';
import type { Hold } from '../holding/hold.js';
import { KeptKeys, type Keeper, type KeptKey } from './kept-key.js';

const scopes = new AsyncContext<TransactionScope>('call');

/**
 * The code that is part of a transaction. Background work inherits the async context, so the context alone cannot tell.
 * A scope therefore ends, and its code then belongs to the enclosing scope.
 */
export class TransactionScope {
  hasEnded = false;

  /** @param kind the application's callback, or the library's hooks around it, which can run after the commit */
  constructor(
    readonly transaction: Transaction,
    readonly kind: 'callback' | 'hooks',
  ) {}

  static current(): TransactionScope | undefined {
    return scopes.get()?.active;
  }

  /** Runs the code after each message of a channel in the transaction that `begin` returns, until it is unbound. */
  static bindTo<M>(channel: Channel<M, unknown>, begin: (message: M) => Transaction | undefined): () => void {
    return scopes.bindTo(channel, (message) => {
      const transaction = begin(message);
      return transaction && new TransactionScope(transaction, 'callback');
    });
  }

  get active(): TransactionScope | undefined {
    return this.hasEnded || !this.transaction.isOpen ? this.transaction.outer?.active : this;
  }

  /** Calls `callback` in this scope, and also starts a lazy query that it returns, as in Prisma and Knex. */
  run(callback: () => unknown): unknown {
    return scopes.run(this, () => {
      const result = callback();
      return isThenable(result) ? Promise.resolve(result) : result;
    });
  }
}

/** Returns the transactions whose callbacks the running code is in, innermost first. */
export function enclosingTransactions(): Transaction[] {
  const transactions: Transaction[] = [];
  for (let scope = TransactionScope.current(); scope !== undefined; scope = scope.transaction.outer?.active)
    if (scope.kind === 'callback') transactions.push(scope.transaction);
  return transactions;
}

/** Returns the open transactions that have started the running code, even if their callbacks have ended. */
export function startingTransactions(): Transaction[] {
  const transactions: Transaction[] = [];
  for (let scope = scopes.get(); scope !== undefined; scope = scope.transaction.outer)
    if (scope.transaction.isOpen) transactions.push(scope.transaction);
  return transactions;
}

/**
 * A transaction of the application, which keeps the exclusive locks of its calls until it has ended. An inner one
 * passes them on to the outer one, because its calls may have written through either.
 */
export class Transaction implements Keeper {
  readonly since = nextMoment();
  isOpen = true;
  outer: TransactionScope | undefined = TransactionScope.current();
  readonly keys: KeptKeys = this.outer?.transaction.keys ?? new KeptKeys();
  readonly kept = new Set<KeptKey>();
  isolationLevel: string | undefined;
  /** Whether an error at the end of its callback comes too late for a rollback. */
  commitsInCallback = false;
  /** Called at its end, before its keys are released. */
  onEnd: (() => void) | undefined;
  #ended: PromiseWithResolvers<unknown> | undefined;

  /** Resolves when it has ended, and has released its keys. Must be read while it is open. */
  get ended(): Promise<unknown> {
    return (this.#ended ??= Promise.withResolvers()).promise;
  }

  /** Runs `transact`, which begins and ends a transaction, and releases its locks before the caller continues. */
  static run(transact: (transaction: Transaction) => unknown): unknown {
    const transaction = new Transaction();
    let outcome: unknown;
    try {
      outcome = new TransactionScope(transaction, 'hooks').run(() => transact(transaction));
    } finally {
      // The transactions of a synchronous SQLite driver return their result.
      if (!isThenable(outcome)) void transaction.end();
    }
    return isThenable(outcome) ? transaction.#endAfter(outcome) : outcome;
  }

  /** Runs the application's callback. A lost lock fails it, so that the library rolls back. */
  runCallback(callback: () => unknown): unknown {
    // nestjs-cls calls its callback within the transaction that its adapter has begun.
    const inner = TransactionScope.current()?.transaction;
    const scope = new TransactionScope(inner?.isWithin(this) ? inner : this, 'callback');
    const unlessLost = (result: unknown): unknown => {
      const refusal = this.commitsInCallback ? this.#lossAfterCommit(result) : scope.transaction.refusalOfCommit();
      if (refusal !== undefined) throw refusal;
      return result;
    };
    const outcome = scope.run(callback);
    // A callback of Knex that returns no promise goes on until it commits by itself.
    if (!isThenable(outcome)) return unlessLost(outcome);
    return Promise.resolve(outcome)
      .finally(() => (scope.hasEnded = true))
      .then(unlessLost);
  }

  refusalOfCommit(): LockLostError | undefined {
    const lost = this.kept.values().find(({ loss }) => loss)?.loss ?? lossInCallChain();
    return lost && new LockLostError(lost.key ?? '', lost.reason, lost.cause, undefined, true);
  }

  /** Keeps the keys of a call that starts. A permit or a reader's lock would block the transaction's later calls. */
  keep(holds: readonly Hold[], options: LockCall['options'], clock: Clock): void {
    if (limitOf(options) > 1 || options.ignoreTransaction) return;
    for (const hold of holds) this.keys.of(hold.backend, hold.key, clock).keep(hold, this, options);
  }

  get outermost(): Transaction {
    return this.outer?.active?.transaction.outermost ?? this;
  }

  isWithin(other: CallerTransaction): boolean {
    return this === other || (this.outer?.active?.transaction.isWithin(other) ?? false);
  }

  end(): Promise<unknown> | undefined {
    if (this.isOpen) this.onEnd?.();
    this.isOpen = false;
    while (this.outer?.transaction.isOpen === false) this.outer = this.outer.transaction.outer;
    const parent = this.outer?.transaction;
    const kept = [...this.kept];
    if (parent !== undefined) for (const key of kept) key.passTo(parent);
    const released = parent || kept.length === 0 ? undefined : Promise.all(kept.map((key) => key.release()));
    this.#ended?.resolve(released);
    // The calls that have waited for it must queue before the caller's next ones.
    return this.#ended?.promise.then(endOfTurn) ?? released;
  }

  #lossAfterCommit(result: unknown): LockLostError | undefined {
    const lost = this.kept.values().find(({ fatalLoss }) => fatalLoss)?.fatalLoss;
    return lost && new LockLostError(lost.key ?? '', lost.reason, lost.cause, result);
  }

  async #endAfter(outcome: PromiseLike<unknown>): Promise<unknown> {
    let result: unknown;
    try {
      return (result = await outcome);
    } finally {
      await deferErrors(result, this.end());
    }
  }
}
