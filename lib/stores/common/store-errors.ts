import { codeOf, detailOf, isLockError, isRetryable, LockStoreError } from '../../core/errors/index.js';

export function closedError(name: string): LockStoreError {
  return new LockStoreError(`the ${name} store is closed`, { retryable: false });
}

export function notOpenError(name: string): LockStoreError {
  return new LockStoreError(`the ${name} store is not open`);
}

/**
 * Marks a start-up error as not retryable if Node.js has refused an option, such as an unreadable file or a malformed
 * certificate. Clients use these only when they connect.
 */
export function asOpenError(error: unknown): unknown {
  if (!(error instanceof LockStoreError)) return error;
  const { syscall } = Object(error.cause) as NodeJS.ErrnoException;
  // ENOENT is also the error of a Unix socket on which the server does not listen yet.
  const refusals = syscall === 'open' ? /^(ENOENT|EACCES)$/ : /^ERR_(INVALID_ARG|OSSL)_/;
  if (!refusals.test(codeOf(error) ?? '')) return error;
  return new LockStoreError(error.message, { cause: error.cause, retryable: false });
}

/** Marks the error of an acquisition that has written nothing, and so needs no clean-up. */
export function asUnsent(error: unknown): unknown {
  if (isLockError(error) && !(error instanceof LockStoreError)) return error;
  // A copy, because the calls of a batch or a queue can share one error.
  const cause = error instanceof LockStoreError ? error.cause : error;
  return new LockStoreError(detailOf(error), { cause, retryable: isRetryable(error), unsent: true });
}

/** Runs an acquisition, and applies {@link asUnsent} to its error unless it has called `onSend`. */
export async function trackingUnsent<T>(acquire: (onSend: () => void) => Promise<T>): Promise<T> {
  const request = { isSent: false };
  try {
    return await acquire(() => (request.isSent = true));
  } catch (error) {
    throw request.isSent ? error : asUnsent(error);
  }
}
