import { TransactionScope } from '../../core/engine/transactions/transaction.js';
import { AsyncContext } from '../../utils/async-context.js';

/** A request or message that has passed through `LockInterceptor`. */
export interface InterceptedRequest {
  /** The same object for all of its interceptors. */
  readonly context: object;
  /** The moment before its first interceptor. */
  readonly since: number;
}

export const interceptedRequests = new AsyncContext<InterceptedRequest>();

/**
 * A transaction's owner is the `Transaction` in which it begins, or else the context of the interceptor that begins it.
 */
export const currentOwner = (): object | undefined =>
  TransactionScope.current()?.transaction ?? interceptedRequests.get()?.context;
