import { LockError, LockErrorCode } from './lock.error.js';

/** Another owner holds the key, and it did not become free within `wait`. HTTP status 423. */
export class LockContendedError extends LockError {
  readonly code = LockErrorCode.Contended;
  readonly statusCode = 423;
  /**
   * The suggested delay before a retry, in whole seconds; sent as `Retry-After`. For a lock with `minHold`, it estimates the rest of that
   * time. Otherwise it is 1, because the holder may release at any moment.
   */
  readonly retryAfter: number;
  /** The label of the process that holds the lock, if the store reports it. */
  readonly holder: string | undefined;
  /** The time spent waiting, in milliseconds. */
  readonly waited: number;

  constructor({
    key,
    holder,
    waited,
    maxWaiters,
    retryIn = 0,
  }: {
    readonly key: string;
    readonly holder?: string | undefined;
    readonly waited: number;
    /** The `maxWaiters` limit, if the call was rejected without waiting because the local queue was full. */
    readonly maxWaiters?: number | undefined;
    /** The time for which the key is expected to stay taken, in ms. */
    readonly retryIn?: number | undefined;
  }) {
    // The message omits the holder, because Nest 10 and 11 send it to HTTP clients.
    super(
      maxWaiters === undefined
        ? `"${key}" is locked by another owner; gave up after ${Math.round(waited)} ms`
        : `"${key}" is locked by another owner, and ${maxWaiters} callers in this process are already waiting for it (maxWaiters)`,
      key,
    );
    this.holder = holder;
    this.waited = waited;
    this.retryAfter = Math.max(1, Math.ceil(retryIn / 1000));
  }
}

/**
 * The store did not respond or returned an error, so the state of the key is unknown. `cause` holds the underlying
 * error. HTTP status 503.
 */
export class LockUnavailableError extends LockError {
  readonly code = LockErrorCode.Unavailable;
  readonly statusCode = 503;
  /** The number of seconds to wait before a retry. Sent as the `Retry-After` header. */
  readonly retryAfter = 1;

  constructor(
    reason: string,
    options: {
      readonly key?: string | undefined;
      readonly cause?: unknown;
      /** `false` if a retry cannot succeed until the configuration is changed. Default `true`. */
      readonly retryable?: boolean;
    } = {},
  ) {
    super(reason, options.key, options.cause);
    this.retryable = options.retryable ?? true;
  }

  /** Whether a retry can succeed without a change to the configuration. */
  readonly retryable: boolean;
}

/** The lock ended before its holder released it, so another owner may now hold the key. HTTP status 500. */
export class LockLostError extends LockError {
  readonly code = LockErrorCode.Lost;
  readonly statusCode = 500;
  /** The callback's return value, if `onLost: 'throw'` replaced it with this error. */
  declare readonly result: unknown;

  constructor(
    key: string,
    readonly reason: string,
    cause?: unknown,
    result?: unknown,
  ) {
    super(`The lock on "${key}" is no longer held: ${reason}`, key, cause);
    // Not enumerable, so that logging the error does not leak business data.
    Object.defineProperty(this, 'result', { value: result, enumerable: false });
  }
}

/**
 * The key is invalid or could not be derived from the arguments. Nothing was locked, and the callback did not run. HTTP
 * status 500.
 */
export class LockKeyError extends LockError {
  readonly code = LockErrorCode.Key;
  readonly statusCode = 500;
}

/**
 * A call waited for a key that its own async call chain holds until `wait` expired, or a reentrant call tried to
 * upgrade a shared lock. HTTP status 500.
 */
export class LockReentrancyError extends LockError {
  readonly code = LockErrorCode.Reentrancy;
  readonly statusCode = 500;

  /** @param shared whether the call chain holds a shared lock and requested an exclusive one */
  constructor(key: string, shared = false) {
    super(
      `"${key}" is already held by this call chain. ` +
        (shared
          ? 'A shared lock cannot be upgraded: acquire the exclusive lock in the outer call.'
          : 'Lock only in the outer call, or set `reentrant: true` on `@DistributedLock` or `withLock()` to run under the existing lock.'),
      key,
    );
  }
}

/**
 * An option or an argument is invalid, or an API was misused. The message names the value, the place and the fix. HTTP
 * status 500.
 */
export class LockOptionsError extends LockError {
  readonly code = LockErrorCode.Options;
  readonly statusCode = 500;
  /** Always `false`. When a store throws this error, all waiting callers fail immediately. */
  readonly retryable = false;

  constructor(message: string, cause?: unknown) {
    super(message, undefined, cause);
  }
}

/** The application is shutting down and accepts no new lock requests. HTTP status 503. */
export class LockShutdownError extends LockError {
  readonly code = LockErrorCode.Shutdown;
  readonly statusCode = 503;
  /** The number of seconds to wait before a retry. Sent as the `Retry-After` header. */
  readonly retryAfter = 1;

  constructor(key?: string) {
    super(
      `${key === undefined ? 'The lock module' : `"${key}" was not locked: the lock module`} is shutting down`,
      key,
    );
  }
}

/**
 * The resource rejected the fencing token, usually because a later holder has claimed the resource. Nothing was
 * written. HTTP status 409.
 */
export class LockFencedError extends LockError {
  readonly code = LockErrorCode.Fenced;
  readonly statusCode = 409;

  constructor(
    reason: string,
    /** The rejected fencing token. */
    readonly fencingToken: bigint,
  ) {
    super(reason);
    // Not enumerable, because `JSON.stringify()` throws on a bigint, which would break the logging of this error.
    Object.defineProperty(this, 'fencingToken', { value: fencingToken, enumerable: false });
  }
}

/** The fencing headers of a request are missing or do not contain a valid token. HTTP status 400. */
export class FencingHeaderError extends LockError {
  readonly code = LockErrorCode.FencingHeader;
  readonly statusCode = 400;
}

/** Maps each error code to its error class. */
export interface LockErrorsByCode {
  readonly LOCK_CONTENDED: LockContendedError;
  readonly LOCK_UNAVAILABLE: LockUnavailableError;
  readonly LOCK_LOST: LockLostError;
  readonly LOCK_KEY: LockKeyError;
  readonly LOCK_REENTRANCY: LockReentrancyError;
  readonly LOCK_OPTIONS: LockOptionsError;
  readonly LOCK_SHUTDOWN: LockShutdownError;
  readonly LOCK_FENCED: LockFencedError;
  readonly LOCK_FENCING_HEADER: FencingHeaderError;
  readonly [LockErrorCode.IdempotencyConflict]: IdempotencyConflictError;
  readonly [LockErrorCode.IdempotencyMismatch]: IdempotencyMismatchError;
  readonly [LockErrorCode.IdempotencyNotReplayable]: IdempotencyNotReplayableError;
}

/**
 * Returns whether `error` is a {@link LockError} and, if `code` is given, whether it has that code. Unlike
 * `instanceof`, it also recognises errors from another copy of this package.
 */
export function isLockError(error: unknown): error is LockError;
export function isLockError<C extends LockErrorCode>(error: unknown, code: C): error is LockErrorsByCode[C];
export function isLockError(error: unknown, code?: LockErrorCode): error is LockError {
  const found = (error as { code?: unknown } | null | undefined)?.code;
  const known = typeof found === 'string' && (Object.values(LockErrorCode) as string[]).includes(found);
  return known && error instanceof Error && (code === undefined || found === code);
}

/** Another call with the same idempotency key is in flight, and did not complete within `wait`. HTTP status 409. */
export class IdempotencyConflictError extends LockError {
  readonly code = LockErrorCode.IdempotencyConflict;
  readonly statusCode = 409;
  /** The number of seconds to wait before a retry. Sent as the `Retry-After` header. */
  readonly retryAfter = 1;

  constructor(key: string, waited: number) {
    super(`another call with the idempotency key "${key}" is in flight; gave up after ${Math.round(waited)} ms`, key);
  }
}

/** The idempotency key was already used with a different payload. HTTP status 422. */
export class IdempotencyMismatchError extends LockError {
  readonly code = LockErrorCode.IdempotencyMismatch;
  readonly statusCode = 422;

  constructor(key: string) {
    super(`the idempotency key "${key}" was already used with a different payload`, key);
  }
}

/**
 * A call with this idempotency key has completed, but its outcome cannot be replayed. The operation does not run again,
 * so do not retry. HTTP status 410.
 */
export class IdempotencyNotReplayableError extends LockError {
  readonly code = LockErrorCode.IdempotencyNotReplayable;
  readonly statusCode = 410;

  constructor(key: string, reason: string) {
    super(
      `the call with the idempotency key "${key}" has completed, but its outcome cannot be replayed: ${reason}`,
      key,
    );
  }
}
