import { LockError, LockErrorCode } from './lock.error.js';

/** Another call with the same key is under way, and did not end in time. */
export class IdempotencyConflictError extends LockError {
  readonly code = LockErrorCode.IdempotencyConflict;
  readonly statusCode = 409;
  /** Seconds after which a new try makes sense; sent as `Retry-After`. */
  readonly retryAfter = 1;

  constructor(key: string, waited: number) {
    super(`another call with the idempotency key "${key}" is under way; gave up after ${Math.round(waited)} ms`, key);
  }
}

/** The same key was used before for a call with another payload. */
export class IdempotencyMismatchError extends LockError {
  readonly code = LockErrorCode.IdempotencyMismatch;
  readonly statusCode = 422;

  constructor(key: string) {
    super(`the idempotency key "${key}" was used before for a call with another payload`, key);
  }
}
