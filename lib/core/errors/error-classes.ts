import { brandOf, LockErrorCode, LockException, PlainLockError, type LockError } from './lock-error.js';

/** Another owner holds the key, and it did not become free within `wait`. HTTP status 423. */
export class LockContendedError extends LockException {
  readonly code = LockErrorCode.Contended;
  /**
   * The suggested delay before a retry, in seconds; sent as `Retry-After`. It is 1, or an estimate of the rest of
   * `minHold`. Another instance estimates from its own `minHold`, so use the same one wherever the key is locked.
   */
  override readonly retryAfter: number;
  /** The label of the holding process, if the store reports it. */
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
    /** The limit, if the call was refused because the local queue was full. */
    readonly maxWaiters?: number | undefined;
    /** The time for which the key is expected to stay taken, in ms. */
    readonly retryIn?: number | undefined;
  }) {
    const locked = `"${key}" is locked by ${holder ?? 'another owner'}`;
    super(
      423,
      'Locked',
      maxWaiters === undefined
        ? `${locked}; gave up after ${Math.round(waited)} ms`
        : `${locked}, and ${maxWaiters} callers in this process are already waiting for it (maxWaiters)`,
      { key },
    );
    this.holder = holder;
    this.waited = waited;
    this.retryAfter = Math.max(1, Math.ceil(retryIn / 1000));
  }
}

/** The store did not respond, or returned the error in `cause`, so the state of the key is unknown. HTTP status 503. */
export class LockUnavailableError extends LockException {
  readonly code = LockErrorCode.Unavailable;
  /** The delay before a retry, in seconds; sent as `Retry-After`. */
  override readonly retryAfter = 1;

  constructor(
    detail: string,
    options: {
      readonly key?: string | undefined;
      readonly cause?: unknown;
      /** Whether a retry can succeed. Default `true`. */
      readonly retryable?: boolean;
    } = {},
  ) {
    super(503, 'Service Unavailable', detail, options);
    this.retryable = options.retryable ?? true;
  }

  /** Whether a retry can succeed without a change to the configuration. */
  readonly retryable: boolean;
}

/**
 * A store could not be reached, refused a request or sent an unexpected reply. It fails the start-up, and later is the
 * `cause` of a {@link LockUnavailableError}.
 */
export class LockStoreError extends PlainLockError {
  readonly code = LockErrorCode.Store;
  /** Whether a retry can succeed without a change to the configuration. */
  readonly retryable: boolean;
  /** Whether an acquisition failed before anything was sent, and so needs no clean-up. */
  readonly unsent: boolean;

  constructor(
    message: string,
    options: {
      readonly key?: string | undefined;
      readonly cause?: unknown;
      /** Whether a retry can succeed. Default `true`. */
      readonly retryable?: boolean;
      /** Default `false`. */
      readonly unsent?: boolean;
    } = {},
  ) {
    super(message, options.key, options.cause);
    this.retryable = options.retryable ?? true;
    this.unsent = options.unsent ?? false;
  }
}

/**
 * The lock ended before its holder released it, so another owner may hold the key. `cause` is the error of the last
 * failed renewal, if any. A call with several keys, or a reentrant one, can fail with it before its callback runs.
 */
export class LockLostError extends PlainLockError {
  readonly code = LockErrorCode.Lost;
  /** The callback's return value, if `onLost: 'throw'` replaced it with this error. */
  declare readonly result: unknown;
  /** Whether the error has kept a transaction from committing. */
  readonly rolledBack: boolean;

  constructor(
    key: string,
    readonly reason: string,
    cause?: unknown,
    result?: unknown,
    rolledBack = false,
  ) {
    const effect = rolledBack ? ". Its transaction is not committed. To commit regardless, set onLost: 'report'." : '';
    super(`The lock on "${key}" is no longer held: ${reason}${effect}`, key, cause);
    this.rolledBack = rolledBack;
    // Not enumerable, so that logging the error does not leak business data.
    Object.defineProperty(this, 'result', { value: result, enumerable: false });
  }
}

/**
 * A key is invalid, exceeds a limit or could not be derived from the arguments. The callback did not run. A route
 * responds to an error in its own key with 400, and logs the reason the first time.
 */
export class LockKeyError extends PlainLockError {
  readonly code = LockErrorCode.Key;
}

/**
 * A call timed out on a key that its own async call chain or its caller's transaction holds, or a reentrant call tried
 * to upgrade a shared lock.
 */
export class LockReentrancyError extends PlainLockError {
  readonly code = LockErrorCode.Reentrancy;

  /** @param obstacle what has the key: a running call, a shared lock, or a transaction */
  constructor(key: string, obstacle: 'holder' | 'shared' | 'transaction' = 'holder') {
    const advice = {
      holder:
        'If the holder awaits such calls one at a time, set `reentrant: true` on the inner `@DistributedLock` or `withLock()`, so that it runs under the existing lock.',
      shared: 'A shared lock cannot be upgraded: acquire the exclusive lock in the outer call.',
      transaction:
        "The transaction of its caller keeps the key until the commit. A call in another transaction, or with ignoreTransaction, would miss that one's writes, and must wait. Make this call in the caller's transaction, or after it.",
    };
    super(`"${key}" is already held by this call chain. ${advice[obstacle]}`, key);
  }
}

/** An option or an argument is invalid, or an API was misused. The message gives the fix. */
export class LockOptionsError extends PlainLockError {
  readonly code = LockErrorCode.Options;
  /** Always `false`. When a store throws this error, all waiting callers fail immediately. */
  readonly retryable = false;

  constructor(message: string, cause?: unknown) {
    super(message, undefined, cause);
  }
}

/** The application has closed, or is shutting down and the call has outlasted `shutdownTimeout`. HTTP status 503. */
export class LockShutdownError extends LockException {
  readonly code = LockErrorCode.Shutdown;
  /** The delay before a retry, in seconds; sent as `Retry-After`. */
  override readonly retryAfter = 1;

  constructor(key?: string) {
    const detail = `The application is shutting down${key === undefined ? '' : `, so the call for "${key}" was ended`}`;
    super(503, 'Service Unavailable', detail, { key });
  }
}

/**
 * The resource rejected the fencing token, usually because a later holder has read the resource. The other causes are a
 * write without a `read()`, and a missing row. Nothing was written. HTTP status 409.
 */
export class LockFencedError extends LockException {
  readonly code = LockErrorCode.Fenced;

  constructor(
    detail: string,
    /** The rejected fencing token. */
    readonly fencingToken: bigint,
  ) {
    super(409, 'Conflict', detail);
    // Not enumerable, because `JSON.stringify()` throws on a bigint, which would break the logging of this error.
    Object.defineProperty(this, 'fencingToken', { value: fencingToken, enumerable: false });
  }
}

/** The fencing headers of a request are missing or invalid. HTTP status 400. */
export class FencingHeaderError extends LockException {
  readonly code = LockErrorCode.FencingHeader;

  constructor(detail: string) {
    super(400, 'Bad Request', detail);
  }
}

/** Maps each error code to its error class. */
export interface LockErrorsByCode {
  readonly LOCK_CONTENDED: LockContendedError;
  readonly LOCK_UNAVAILABLE: LockUnavailableError;
  readonly LOCK_STORE: LockStoreError;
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
 * Returns whether `error` was thrown by this package, with `code` if that is given. Unlike `instanceof`, it also
 * recognizes errors from another copy of the package.
 */
export function isLockError(error: unknown): error is LockError;
export function isLockError<C extends LockErrorCode>(error: unknown, code: C): error is LockErrorsByCode[C];
export function isLockError(error: unknown, code?: LockErrorCode): error is LockError {
  return brandOf(error) !== undefined && (code === undefined || (error as LockError).code === code);
}

/**
 * Another call with the same idempotency key is still in flight after `wait`, or `maxWaiters` was reached. HTTP status
 * 409.
 */
export class IdempotencyConflictError extends LockException {
  readonly code = LockErrorCode.IdempotencyConflict;
  /** The delay before a retry, in seconds; sent as `Retry-After`. */
  override readonly retryAfter = 1;

  /** @param maxWaiters the limit, if the local queue was full */
  constructor(key: string, waited: number, maxWaiters?: number) {
    const inFlight = `another call with the idempotency key "${key}" is in flight`;
    super(
      409,
      'A request with this idempotency key is still being processed',
      maxWaiters === undefined
        ? `${inFlight}; gave up after ${Math.round(waited)} ms`
        : `${inFlight}, and ${maxWaiters} calls in this process are already waiting for it (maxWaiters)`,
      { key },
    );
  }
}

/** The idempotency key was already used with a different payload, or by another caller. HTTP status 422. */
export class IdempotencyMismatchError extends LockException {
  readonly code = LockErrorCode.IdempotencyMismatch;

  /** @param difference the part of the request that differs */
  constructor(key: string, difference = 'payload') {
    super(
      422,
      'This idempotency key was already used with a different request',
      `the idempotency key "${key}" was already used with a different ${difference}`,
      { key },
    );
  }
}

/**
 * A call with this idempotency key has completed, but its outcome cannot be replayed. The operation does not run again,
 * so do not retry. HTTP status 410.
 */
export class IdempotencyNotReplayableError extends LockException {
  readonly code = LockErrorCode.IdempotencyNotReplayable;

  constructor(key: string, reason: string) {
    super(
      410,
      'The request with this idempotency key was processed, but its response is not available',
      `the call with the idempotency key "${key}" has completed, but its outcome cannot be replayed: ${reason}`,
      { key },
    );
  }
}
