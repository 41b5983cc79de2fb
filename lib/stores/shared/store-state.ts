import { LockStoreError } from '../../core/errors/index.js';

/** Creates the error for calls that are made, or still waiting, after a store has been closed. */
export function closedError(name: string): LockStoreError {
  return new LockStoreError(`the ${name} store is closed`, { retryable: false });
}

export function notOpenError(name: string): LockStoreError {
  return new LockStoreError(`the ${name} store is not open`);
}
