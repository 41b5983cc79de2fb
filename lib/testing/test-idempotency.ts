import type { RecordStore } from '../core/contract/index.js';
import type { IdempotencyModuleOptions } from '../idempotency/idempotency-options.js';
import { KEY_PREFIX } from '../idempotency/idempotency-runtime.js';
import { memoryRecords } from '../stores/memory/index.js';

/** The `IdempotencyModule` options for a module under test. Spread them to add others. */
export interface TestIdempotency extends IdempotencyModuleOptions {
  readonly records: RecordStore;
  /**
   * Forgets every record, so that the next call with any key runs. A call that is still running no longer blocks its
   * key, and its result is not replayed to later calls. Call it after each test.
   */
  reset(): void;
}

/**
 * Returns the `IdempotencyModule` options for a module under test. Records are kept in memory. A test can call a
 * handler whose key comes from the request, such as one with `header()`: the handler then runs without a record.
 * Requests are served as in production.
 *
 * @example
 * ```ts
 * const idempotency = testIdempotency();
 * Test.createTestingModule({ imports: [IdempotencyModule.forRoot(idempotency)], controllers: [OrdersController] });
 * afterEach(() => idempotency.reset());
 * ```
 */
export function testIdempotency(): TestIdempotency {
  const records = Object.assign(memoryRecords(), { [KEY_PREFIX]: '' });
  let resets = 0;
  const reset = (): void => void (records[KEY_PREFIX] = `<reset>:${(resets += 1)}:`);
  const options = { records, shutdownTimeout: 0, allowDirectCalls: true, reset };
  // Hidden from the module, which refuses unknown options.
  return Object.defineProperty(options, 'reset', { enumerable: false });
}
