import type { LoggerService } from '@nestjs/common';
import type { RecordStore } from '../../core/contract/index.js';
import { detailOf, isRetryable, LockUnavailableError } from '../../core/errors/index.js';
import { throttledLog } from '../../utils/throttled-log.js';

export type ReportOutage = (records: RecordStore, key: string, cause: unknown) => LockUnavailableError;

/** Nest does not log an `HttpException`, so without these warnings an outage would leave no trace. */
export function outageReporter(logger: LoggerService): ReportOutage {
  const warn = throttledLog((line) => void logger.warn(line));
  return (records, key, cause) => {
    const detail = `The call for "${key}" did not run: the record store (${records.name}) failed: ${detailOf(cause)}`;
    const error = new LockUnavailableError(detail, { key, cause, retryable: isRetryable(cause) });
    warn(records.name, () => error.detail);
    return error;
  };
}
