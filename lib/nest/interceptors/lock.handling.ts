import type { ExecutionContext } from '@nestjs/common';
import type { LockError } from '../../core/errors/index.js';

/**
 * Maps a lock error thrown by a handler to the exception that Nest receives. Return or throw the exception, or return
 * `undefined` to use the default. The function may be async.
 */
export type LockErrorMapper = (error: LockError, context: ExecutionContext) => unknown;

/** The `LockModule` options that apply to handlers. */
export interface LockHandling {
  readonly abortOnDisconnect: boolean;
  readonly errors: LockErrorMapper | undefined;
}

export const LOCK_HANDLING = Symbol('nestjs-distributed-lock:handling');
