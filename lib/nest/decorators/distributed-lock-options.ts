import type { ExecutionContext } from '@nestjs/common';
import type { ContendedInfo, LockOptions } from '../../core/options/index.js';
import type { ReturnShape } from '../metadata/lock-metadata.js';

/** The first argument of a decorated method's `onContended` function. */
export interface ContendedCall extends ContendedInfo {
  /**
   * The execution context of the current handler. It is available if `LockInterceptor` wraps the handler: the handler
   * itself is locked, or the application binds the interceptor.
   */
  readonly context: ExecutionContext | undefined;
}

/** Options for `@DistributedLock()`. Options that are not set fall back to the module's defaults. */
export interface DistributedLockOptions<
  A extends readonly unknown[] = readonly never[],
  C extends 'throw' | 'skip' = 'throw' | 'skip',
> extends Omit<LockOptions, 'signal' | 'onContended'> {
  /**
   * The action to take when the key does not become free within `wait`: see {@link OnContended}. A function also
   * receives the method's arguments, and its result replaces the method's. Default `throw`.
   */
  readonly onContended?: C | ((info: ContendedCall, ...args: A) => unknown);
  /**
   * A predicate on the method's arguments. If it returns `false`, the call runs without a lock. It must return a
   * boolean synchronously. Default: every call is locked.
   */
  readonly condition?: (...args: A) => boolean;
  /**
   * Whether `lock.signal` also aborts when the client disconnects, so that the method can stop early. The lock is still
   * held until the method ends. Default: the module's `abortOnDisconnect`.
   */
  readonly abortOnDisconnect?: boolean;
  /**
   * The kind of value that the method returns. By default it is inferred from the declared return type, which requires
   * `emitDecoratorMetadata`. Set it if the method returns an Observable that its signature does not declare, or returns
   * an async iterable without being an async generator. With `'promise'`, any result is returned as it is, after the release.
   */
  readonly returns?: ReturnShape;
  /**
   * Whether the returned Observable is a feed that ends only when its subscriber leaves. It then releases the lock as soon as that happens.
   * Otherwise, the lock is held until the work in flight has ended. Default: `true` for a handler with `@Sse()`, otherwise `false`.
   */
  readonly endless?: boolean;
}
