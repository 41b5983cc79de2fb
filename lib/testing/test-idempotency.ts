import { randomUUID } from 'node:crypto';
import type { IdempotencyModuleOptions } from '../idempotency/idempotency-options.js';
import { memoryRecords } from '../stores/memory/index.js';

/** The `IdempotencyModule` options for a module under test. Spread them to add or replace options. */
export interface TestIdempotency extends IdempotencyModuleOptions {
  /**
   * Forgets every record, so that the next call with any key runs. A call that is still running no longer blocks its
   * key, and its result is not replayed to later calls. Call it after each test.
   */
  readonly reset: () => void;
}

/**
 * Returns the `IdempotencyModule` options for a module under test. Records are kept in memory. A test can call a
 * handler whose key comes from the request, such as one with `header()`: the handler then runs without a record.
 * Requests are served as in production.
 *
 * The options have a single record store. If a method names another, replace `records` with
 * `{ default: memoryRecords(…), archive: memoryRecords(…) }`. `reset()` covers all of them. Applications that are given
 * the same store share its records until the last of them closes.
 *
 * A mock, such as one from `createMock()`, cannot be stored as a result, so a test of a replay must mock plain data.
 * Under Jest, a date in a replayed result is not an `instanceof Date`, because Node.js creates it outside Jest's
 * sandbox. `expect.any(Date)` therefore fails, but `toEqual()` with a date passes.
 *
 * @example
 * ```ts
 * const idempotency = testIdempotency();
 * Test.createTestingModule({ imports: [IdempotencyModule.forRoot(idempotency)], controllers: [OrdersController] });
 * afterEach(() => idempotency.reset());
 * ```
 */
export function testIdempotency(): TestIdempotency {
  // Random, because a store on a server still has the records of earlier runs and of other spec files.
  const reset = (): void => void (reset.keyPrefix = `<reset>:${randomUUID()}:`);
  reset.keyPrefix = '';
  return { records: memoryRecords({ singleProcess: true }), shutdownTimeout: 0, allowDirectCalls: true, reset };
}
