// The transactions that a test has begun, and will roll back. They look like the fault that the checks refuse.
import { startingTransactions } from '../../core/engine/transactions/transaction.js';
import { nextMoment } from '../../utils/moment.js';

/** A driver's transaction that has begun before this moment is a test's. */
let allowedUntil = 0;

/**
 * Lets locked and idempotent calls run in the transaction of a test that rolls it back afterwards. Call it in each
 * test, once the begin has resolved. A lock then ends with its method.
 *
 * It applies to all transactions that are open at that time. Those that begin later are still refused on pg, mysql2 and
 * mongodb. On other drivers, they no longer are.
 */
export function allowTestTransaction(): void {
  allowedUntil = nextMoment();
  // The test runs in the callback of an ORM. Its calls must not wait for that, or leave their locks to it.
  for (const enclosing of startingTransactions()) void enclosing.end();
}

export function hasBegunInTest({
  since,
  mayBeOlder,
}: {
  readonly since: number;
  readonly mayBeOlder?: boolean;
}): boolean {
  return (mayBeOlder ? 0 : since) < allowedUntil;
}

/** If so, an argument cannot be judged: it does not show when its transaction began, and may be only a savepoint. */
export const hasTestTransactions = (): boolean => allowedUntil > 0;
