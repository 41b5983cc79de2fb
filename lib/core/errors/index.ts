export { LockError, LockErrorCode } from './lock.error.js';
export * from './lock.errors.js';
