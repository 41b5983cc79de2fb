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
import { RECORD_IN_TRANSACTION, USED_UNFOLLOWED } from './refusals.js';

const calls = new AsyncContext<WatchedCall>('call');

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
  readonly isHandler: boolean;
  readonly stale: WatchedCallOptions['stale'];
  readonly onWorkIn: WatchedCallOptions['onWorkIn'];
  outer: WatchedCall | undefined = WatchedCall.current();
  hasEnded = false;
  /** Whether Prisma 7 has sent a statement that would be refused if it were known to be this call's. */
  hasDoubtfulStatement = false;
  /** Whether any statement in its async context was allowed without doubt. */
  hasAllowedStatement = false;
  #problem: string | undefined;

  private constructor({ kind, callSite, handler, stale, onWorkIn }: WatchedCallOptions) {
    this.kind = kind;
    this.callSite = callSite;
    this.isHandler = handler !== undefined;
    this.stale = stale;
    this.onWorkIn = onWorkIn;
    this.coversSince = Math.min(this.transaction?.outermost.since ?? this.since, handler?.since ?? this.since);
    while (this.outer?.hasEnded) this.outer = this.outer.outer;
  }

  /** Returns the innermost enclosing call, which may have ended. */
  static current(): WatchedCall | undefined {
    return calls.get();
  }

  /** Fails with the refusal of a statement, even if an ORM has wrapped it or the body has caught it. */
  static async run<T>(options: WatchedCallOptions, body: () => T | PromiseLike<T>): Promise<T> {
    const call = new WatchedCall(options);
    let result: T;
    try {
      result = await calls.run(call, () => Promise.resolve(body()));
    } catch (error) {
      throw call.#problem === undefined ? error : call.refuse();
    } finally {
      call.hasEnded = true;
    }
    // Prisma 7 batches another caller's statement only with one of this call's. Without any other, it was this call's.
    if (call.#problem !== undefined || (call.hasDoubtfulStatement && !call.hasAllowedStatement)) throw call.refuse();
    return result;
  }

  /** Returns a new error each time, because some libraries rewrite the message of a statement's error. */
  refuse(problem = this.kind === 'lock' ? USED_UNFOLLOWED : RECORD_IN_TRANSACTION): LockOptionsError {
    return optionError(this.callSite, (this.#problem ??= problem));
  }

  isWithin(other: WatchedCall): boolean {
    return this === other || (this.outer?.isWithin(other) ?? false);
  }
}
