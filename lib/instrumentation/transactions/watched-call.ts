import {
  startingTransactions,
  TransactionScope,
  type Transaction,
} from '../../core/engine/transactions/transaction.js';
import type { LockOptionsError } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import { AsyncContext } from '../../utils/async-context.js';
import { nextMoment } from '../../utils/moment.js';
import type { InterceptedRequest } from './owner.js';

const calls = new AsyncContext<WatchedCall>('call');

/** The number of running calls in each transaction. */
const running = new WeakMap<Transaction, number>();

interface WatchedCallOptions {
  readonly kind: 'lock' | 'record';
  readonly callSite: string;
  /** Set for a handler, whose lock or record outlasts the transactions of its interceptors. */
  readonly handler: InterceptedRequest | undefined;
  /** The transactions of drivers whose snapshot is older than its lock. */
  readonly stale?: ReadonlySet<object> | undefined;
  /** Called for each statement in a followed transaction. */
  readonly onWorkIn?: ((transaction: Transaction) => void) | undefined;
}

/** The body of a locked or idempotent call, against which its statements are checked. */
export class WatchedCall {
  readonly since = nextMoment();
  readonly transaction: Transaction | undefined = TransactionScope.current()?.transaction;
  /** The transactions that keep its lock. */
  readonly keepers = startingTransactions();
  /** The call outlasts the transactions that have begun after this moment. */
  readonly coversSince: number;
  readonly kind: WatchedCallOptions['kind'];
  readonly callSite: string;
  /** Set for a handler: the moment before its first interceptor. */
  readonly handlerSince: number | undefined;
  readonly stale: WatchedCallOptions['stale'];
  readonly onWorkIn: WatchedCallOptions['onWorkIn'];
  outer: WatchedCall | undefined = WatchedCall.current();
  hasEnded = false;
  /** Whether any statement in its async context was allowed without doubt. */
  hasAllowedStatement = false;
  #problem: string | undefined;
  #doubt: string | undefined;

  private constructor({ kind, callSite, handler, stale, onWorkIn }: WatchedCallOptions) {
    this.kind = kind;
    this.callSite = callSite;
    this.handlerSince = handler?.since;
    this.stale = stale;
    this.onWorkIn = onWorkIn;
    this.coversSince = Math.min(this.transaction?.outermost.since ?? this.since, handler?.since ?? this.since);
    while (this.outer?.hasEnded) this.outer = this.outer.outer;
  }

  /** Returns the innermost enclosing call, which may have ended. */
  static current(): WatchedCall | undefined {
    return calls.get();
  }

  static isRunningIn(transaction: Transaction): boolean {
    return (running.get(transaction) ?? 0) > 0;
  }

  /** Whether the body of any call runs or awaits the code at the top of `stack`. It is found by its method's name. */
  static isAwaiting(stack: readonly NodeJS.CallSite[]): boolean {
    return stack.some((frame) => frame.getFunctionName() === WatchedCall.runWatchedBody.name);
  }

  /** Fails with the refusal of a statement, even if an ORM has wrapped it or the body has caught it. */
  static async runWatchedBody<T>(options: WatchedCallOptions, body: () => T | PromiseLike<T>): Promise<T> {
    const call = new WatchedCall(options);
    call.#count(1);
    let result: T;
    try {
      result = await calls.run(call, () => Promise.resolve(body()));
    } catch (error) {
      throw call.#problem === undefined ? error : call.refuse(call.#problem);
    } finally {
      call.hasEnded = true;
      call.#count(-1);
    }
    // If the call has sent no other statement, the doubtful one was most likely its own.
    const problem = call.#problem ?? (call.hasAllowedStatement ? undefined : call.#doubt);
    if (problem !== undefined) throw call.refuse(problem);
    return result;
  }

  /** Fails the call. Returns a new error each time, because some libraries rewrite the message of a statement's. */
  refuse(problem: string): LockOptionsError {
    return optionError(this.callSite, (this.#problem ??= problem));
  }

  /** Notes a statement that may be another caller's. The call then fails, unless it also sends an allowed statement. */
  doubt(problem: string): void {
    this.#doubt ??= problem;
  }

  isWithin(other: WatchedCall): boolean {
    return this === other || (this.outer?.isWithin(other) ?? false);
  }

  #count(change: number): void {
    if (this.transaction) running.set(this.transaction, (running.get(this.transaction) ?? 0) + change);
  }
}
