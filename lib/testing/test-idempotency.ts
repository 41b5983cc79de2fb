import { randomUUID } from 'node:crypto';
import type { IdempotencyModuleOptions } from '../idempotency/idempotency-options.js';
import { memoryRecords } from '../stores/memory/index.js';

/** The `IdempotencyModule` options for a module under test. Spread them to add or replace options. */
export interface TestIdempotency extends IdempotencyModuleOptions {
  /** Forgets every record, even those of running calls, so that the next call with any key runs. */
  readonly reset: () => void;
}

/**
 * Returns the `IdempotencyModule` options for a test, with one record store in memory. For named stores, replace
 * `records`: `reset()` covers them all. A direct call of a handler whose key comes from the request runs without a
 * record.
 *
 * A mock cannot be stored as a result, so a test of a replay needs plain data. Under Jest, a replayed date is created
 * outside the sandbox, so compare it with `toEqual()`, not with `expect.any(Date)`.
 */
export function testIdempotency(): TestIdempotency {
  // Random, because a store on a server still has the records of earlier runs and of other spec files.
  const reset = (): void => void (reset.keyPrefix = `<reset>:${randomUUID()}:`);
  reset.keyPrefix = '';
  return { records: memoryRecords({ singleProcess: true }), shutdownTimeout: 0, allowDirectCalls: true, reset };
}
