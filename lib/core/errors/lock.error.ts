/** The stable error codes. Prefer them to `instanceof`, which fails when two copies of this package are installed. */
export const LockErrorCode = {
  Contended: 'LOCK_CONTENDED',
  Unavailable: 'LOCK_UNAVAILABLE',
  Lost: 'LOCK_LOST',
  Key: 'LOCK_KEY',
  Reentrancy: 'LOCK_REENTRANCY',
  Options: 'LOCK_OPTIONS',
  Shutdown: 'LOCK_SHUTDOWN',
  Fenced: 'LOCK_FENCED',
  FencingHeader: 'LOCK_FENCING_HEADER',
  IdempotencyConflict: 'IDEMPOTENCY_CONFLICT',
  IdempotencyMismatch: 'IDEMPOTENCY_MISMATCH',
  IdempotencyNotReplayable: 'IDEMPOTENCY_NOT_REPLAYABLE',
} as const;

export type LockErrorCode = (typeof LockErrorCode)[keyof typeof LockErrorCode];

/**
 * The property of a transport exception that refers to the lock error it replaces. The symbol is global, so that other
 * copies of this package recognise it.
 */
export const REPLACES = Symbol.for('nestjs-distributed-lock:stands-for');

/** The base class of all errors that this package throws. */
export abstract class LockError extends Error {
  abstract readonly code: LockErrorCode;
  /** The HTTP status that Nest responds with, unless an exception filter handles the error. */
  abstract readonly statusCode: number;
  /** Makes Nest 12 send the standard status text instead of the message, which may contain keys and causes. */
  readonly expose = false;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.key = key;
  }

  // Lets `@Catch()` and `instanceof` match a transport exception as the lock error that it replaces.
  static override [Symbol.hasInstance](value: unknown): boolean {
    const replaced = (value as { [REPLACES]?: unknown } | null | undefined)?.[REPLACES];
    const isInstance = Function.prototype[Symbol.hasInstance];
    return isInstance.call(this, value) || isInstance.call(this, replaced);
  }

  /** An alias of {@link statusCode}. Nest 12 requires both to recognise an error with an HTTP status. */
  get status(): number {
    return this.statusCode;
  }

  /** The GraphQL error extensions. They are used for errors that bypass the interceptor, such as those from a guard. */
  get extensions(): { readonly code: LockErrorCode } {
    return { code: this.code };
  }
}
