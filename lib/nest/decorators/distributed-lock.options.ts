import type { ExecutionContext } from '@nestjs/common';
import type { ContendedInfo, LockOptions } from '../../core/options/index.js';

/** What a method answers with, where its declaration does not show it. */
export type ReturnShape = 'promise' | 'observable' | 'asyncIterable';

/** What `onContended` of a method receives. */
export interface ContendedCall extends ContendedInfo {
  /** The context of the current handler, if `LockInterceptor` wraps it: it has a lock itself, or the module has `interceptor: true`. */
  readonly context: ExecutionContext | undefined;
}

export interface DistributedLockOptions<
  A extends readonly unknown[] = readonly never[],
  C extends 'throw' | 'skip' = 'throw' | 'skip',
> extends Omit<LockOptions, 'signal' | 'onContended'> {
  /** As {@link OnContended}; a function also gets the arguments of the method, and answers instead of it. Default `throw`. */
  readonly onContended?: C | ((info: ContendedCall, ...args: A) => unknown);
  /** Looks at the arguments and says whether this call needs the lock. Default: every call does. */
  readonly condition?: (...args: A) => boolean;
  /**
   * Whether `signal` of the method's lock aborts too when the client disconnects while the method runs, so that it can
   * stop working. The lock itself stays until the method has ended. Default: the module's `abortOnDisconnect`.
   */
  readonly abortOnDisconnect?: boolean;
  /**
   * What the method answers with. Derived from the declared return type where that is emitted (`emitDecoratorMetadata`);
   * needed for a method that returns an Observable or an async iterable without saying so in its signature.
   */
  readonly returns?: ReturnShape;
}
