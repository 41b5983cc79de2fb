import type { IdempotencyModuleOptions } from '../idempotency/idempotency-options.js';
import { memoryRecords } from '../stores/memory/index.js';

/**
 * Returns the `IdempotencyModule` options for a module under test. Records are kept in memory. A test can call a
 * handler whose key comes from the request, such as one with `header()`: the handler then runs without a record.
 * Requests are served as in production.
 *
 * @example
 * ```ts
 * const imports = [IdempotencyModule.forRoot(testIdempotency())];
 * Test.createTestingModule({ imports, controllers: [OrdersController] });
 * ```
 */
export function testIdempotency(): IdempotencyModuleOptions {
  return { records: memoryRecords(), shutdownTimeout: 0, allowDirectCalls: true };
}
