export { LockError, LockErrorCode } from './lock.error.js';
export * from './lock.errors.js';
export { IdempotencyConflictError, IdempotencyMismatchError } from './idempotency.errors.js';
