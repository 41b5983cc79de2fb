import { LockUnavailableError } from '../../core/errors/index.js';

/** Creates the error for calls that are made, or still waiting, after a store has been closed. */
export function closedError(name: string): LockUnavailableError {
  return new LockUnavailableError(`the ${name} store is closed`, { retryable: false });
}

export function notOpenError(name: string): LockUnavailableError {
  return new LockUnavailableError(`the ${name} store is not open`);
}
