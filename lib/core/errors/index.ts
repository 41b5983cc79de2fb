export { LockErrorCode, LockException, type LockError } from './lock-error.js';
export * from './lock-errors.js';
