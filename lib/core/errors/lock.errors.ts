import { LockError, LockErrorCode } from './lock.error.js';

/** Another owner holds the key, and it did not become free within `wait`. */
export class LockContendedError extends LockError {
  readonly code = LockErrorCode.Contended;
  readonly statusCode = 423;
  /**
   * The suggested delay before a retry, in whole seconds; sent as `Retry-After`. For a lock with `minHold`, it estimates the rest of that
   * time. Otherwise it is 1, because the holder may release at any moment.
   */
  readonly retryAfter: number;
  /** The label of the holding process, where the store knows it. */
  readonly holder: string | undefined;
  /** ms spent waiting. */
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
    /** Set when the local queue was full, so that the call did not wait. */
    readonly maxWaiters?: number | undefined;
    /** The time for which the key is expected to stay taken, in ms. */
    readonly retryIn?: number | undefined;
  }) {
    // The holder stays out of the message, which Nest 10 and 11 send to HTTP clients.
    super(
      maxWaiters === undefined
        ? `"${key}" is locked by another owner; gave up after ${Math.round(waited)} ms`
        : `"${key}" is locked by another owner, and ${maxWaiters} callers of this process wait for it already (maxWaiters)`,
      key,
    );
    this.holder = holder;
    this.waited = waited;
    this.retryAfter = Math.max(1, Math.ceil(retryIn / 1000));
  }
}

/** The store did not answer, or answered with an error: whether the key is free is unknown. `cause` has the reason. */
export class LockUnavailableError extends LockError {
  readonly code = LockErrorCode.Unavailable;
  readonly statusCode = 503;
  /** Seconds after which a new try makes sense; sent as `Retry-After`. */
  readonly retryAfter = 1;

  constructor(
    reason: string,
    options: {
      readonly key?: string | undefined;
      readonly cause?: unknown;
      /** `false`: trying again cannot help until the configuration is changed. */
      readonly retryable?: boolean;
    } = {},
  ) {
    super(reason, options.key, options.cause);
    this.retryable = options.retryable ?? true;
  }

  readonly retryable: boolean;
}

/** The lock ended before its holder released it. From here on another owner may hold the key. */
export class LockLostError extends LockError {
  readonly code = LockErrorCode.Lost;
  readonly statusCode = 500;
  /** What the body had returned when `onLost: 'throw'` turned the loss into this error. */
  declare readonly result: unknown;

  constructor(
    key: string,
    readonly reason: string,
    cause?: unknown,
    result?: unknown,
  ) {
    super(`The lock on "${key}" is not held any more: ${reason}`, key, cause);
    // Not enumerable, so that a logged error does not spill business data.
    Object.defineProperty(this, 'result', { value: result, enumerable: false });
  }
}

/** No key could be derived from the arguments. Nothing was locked, and no body has run. */
export class LockKeyError extends LockError {
  readonly code = LockErrorCode.Key;
  readonly statusCode = 500;
}

/** The wait ended while the call's own async chain still held the key, or a reentrant call tried to upgrade a shared lock. */
export class LockReentrancyError extends LockError {
  readonly code = LockErrorCode.Reentrancy;
  readonly statusCode = 500;

  /** @param shared whether the chain has it together with others, and asks to have it alone */
  constructor(key: string, shared = false) {
    super(
      `"${key}" is held by this call chain itself. ` +
        (shared
          ? 'It shares the key with others, and cannot have it alone before it has released its part: ask for the exclusive lock further out.'
          : 'Lock once, further out, or lock with `reentrant: true` by `@DistributedLock` or `withLock()`, to run under the lock that is held.'),
      key,
    );
  }
}

/** Something was configured or used wrongly. The message names the value, the place and the fix. */
export class LockOptionsError extends LockError {
  readonly code = LockErrorCode.Options;
  readonly statusCode = 500;
  /** Waiting does not fix a configuration: a store that fails with this ends every wait at once. */
  readonly retryable = false;

  constructor(message: string, cause?: unknown) {
    super(message, undefined, cause);
  }
}

/** The application is shutting down and takes no new locks. */
export class LockShutdownError extends LockError {
  readonly code = LockErrorCode.Shutdown;
  readonly statusCode = 503;
  /** Seconds after which a new try makes sense; sent as `Retry-After`. */
  readonly retryAfter = 1;

  constructor(key?: string) {
    super(
      `${key === undefined ? 'The lock module' : `"${key}" was not locked: the lock module`} is shutting down`,
      key,
    );
  }
}

/** The resource is not claimed with this fencing token, usually because a later holder has claimed it. Nothing was written. */
export class LockFencedError extends LockError {
  readonly code = LockErrorCode.Fenced;
  readonly statusCode = 409;

  constructor(
    reason: string,
    /** The token that was refused. */
    readonly fencingToken: bigint,
  ) {
    super(reason);
    // JSON has no such numbers: a logged error must not throw.
    Object.defineProperty(this, 'fencingToken', { value: fencingToken, enumerable: false });
  }
}

/** A request came without the headers that carry its fencing token, or with headers that hold none. */
export class FencingHeaderError extends LockError {
  readonly code = LockErrorCode.FencingHeader;
  readonly statusCode = 400;
}

/** The class behind each code. */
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

/** Whether `error` is one of ours, from whichever copy of the package, optionally with one certain code. */
export function isLockError(error: unknown): error is LockError;
export function isLockError<C extends LockErrorCode>(error: unknown, code: C): error is LockErrorsByCode[C];
export function isLockError(error: unknown, code?: LockErrorCode): error is LockError {
  const found = (error as { code?: unknown } | null | undefined)?.code;
  const known = typeof found === 'string' && (Object.values(LockErrorCode) as string[]).includes(found);
  return known && error instanceof Error && (code === undefined || found === code);
}

/** Another call with the same key is under way, and did not end in time. */
export class IdempotencyConflictError extends LockError {
  readonly code = LockErrorCode.IdempotencyConflict;
  readonly statusCode = 409;
  /** Seconds after which a new try makes sense; sent as `Retry-After`. */
  readonly retryAfter = 1;

  constructor(key: string, waited: number) {
    super(`another call with the idempotency key "${key}" is under way; gave up after ${Math.round(waited)} ms`, key);
  }
}

/** The same key was used before for a call with another payload. */
export class IdempotencyMismatchError extends LockError {
  readonly code = LockErrorCode.IdempotencyMismatch;
  readonly statusCode = 422;

  constructor(key: string) {
    super(`the idempotency key "${key}" was used before for a call with another payload`, key);
  }
}

/** A call with this key has completed, but its outcome cannot be replayed. The body does not run again, so do not retry. */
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
