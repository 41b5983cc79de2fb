import type { ExecutionContext } from '@nestjs/common';
import type { LockError } from '../../core/errors/index.js';

/** Returns the exception to raise for a lock error that leaves a handler, or `undefined` for the default. May be async, and may throw it. */
export type LockErrorAnswer = (error: LockError, context: ExecutionContext) => unknown;

/** The module's options for handlers. */
export interface LockHandling {
  readonly abortOnDisconnect: boolean;
  readonly errors: LockErrorAnswer | undefined;
}

export const LOCK_HANDLING = Symbol('nestjs-distributed-lock:handling');
