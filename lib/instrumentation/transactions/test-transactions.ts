// The transactions that a test has begun, and will roll back. They look like the fault that the checks refuse.
import { startingTransactions } from '../../core/engine/transactions/transaction.js';
import { nextMoment } from '../../utils/moment.js';
import type { DriverTransaction } from './statement-checks.js';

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

export const hasBegunInTest = ({ since, mayBeOlder }: DriverTransaction): boolean =>
  (mayBeOlder ? 0 : since) < allowedUntil;

/** Arguments are then not checked, because one does not show when its transaction began, and can be a savepoint. */
export const hasTestTransactions = (): boolean => allowedUntil > 0;
