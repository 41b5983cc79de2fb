import type { RecordStore } from '../core/contract/index.js';
import { detailOf, isRetryable, LockUnavailableError } from '../core/errors/index.js';

/** Returns the error that a caller receives when a record store has failed. */
export function recordOutage(records: RecordStore, key: string, cause: unknown): LockUnavailableError {
  const detail = `The call for "${key}" did not run: the record store (${records.name}) failed: ${detailOf(cause)}`;
  return new LockUnavailableError(detail, { key, cause, retryable: isRetryable(cause) });
}
