import { HttpException } from '@nestjs/common';
import { printable } from '../../utils/printable.js';

/** The stable error codes. Check them with `isLockError()`, because another error can have the same `code`. */
export const LockErrorCode = {
  Contended: 'LOCK_CONTENDED',
  Unavailable: 'LOCK_UNAVAILABLE',
  Store: 'LOCK_STORE',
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

/** An error of this package: a {@link LockException} or a plain `Error`. */
export interface LockError extends Error {
  readonly code: LockErrorCode;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;
}

/** A global symbol, so that other copies of the package recognize these errors. */
const BRAND = Symbol.for('nestjs-distributed-lock:error');

/**
 * The base class of the errors that a correct application can expect, such as contention. Its `message` and response
 * are safe to send to a client. {@link detail}, `stack` and `toString()` are for logs.
 */
export abstract class LockException extends HttpException implements LockError {
  abstract readonly code: LockErrorCode;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;
  /** The suggested delay before a retry, in whole seconds, or `undefined` if a retry cannot help. */
  readonly retryAfter: number | undefined;
  /** The description for the log. It can contain the key, the holder and the address of the store. */
  declare readonly detail: string;

  protected constructor(
    status: number,
    message: string,
    detail: string,
    { key, cause }: { readonly key?: string | undefined; readonly cause?: unknown } = {},
  ) {
    // With an object as the response, even @nestjs/apollo before 14.2 would replace the code in `extensions`.
    super(message, status);
    this.key = key;
    // Not enumerable, because the stack already shows it.
    Object.defineProperty(this, 'detail', { value: printable(detail) });
    if (cause !== undefined)
      Object.defineProperty(this, 'cause', { value: cause, enumerable: false, writable: true, configurable: true });
    this.stack = String(this.stack).replace(/^.*/, () => this.toString());
  }

  /**
   * The fields that GraphQL servers add to the error in their response.
   *
   * From version 14.2, `@nestjs/apollo` replaces the `code` of a 423 with `INTERNAL_SERVER_ERROR`, unless
   * `GraphQLModule` has `autoTransformHttpErrors: false`, which also affects your own exceptions.
   */
  get extensions(): { readonly code: LockErrorCode; readonly retryAfter?: number } {
    const { code, retryAfter } = this;
    return retryAfter === undefined ? { code } : { code, retryAfter };
  }

  override toString(): string {
    return `${this.name}: ${this.detail}`;
  }
}

/** The base class of errors for a developer. They have no status, so Nest logs them and responds with 500. */
export abstract class PlainLockError extends Error implements LockError {
  abstract readonly code: LockErrorCode;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, cause?: unknown) {
    // The message can contain a key that a client has chosen.
    super(printable(message), cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.key = key;
  }
}

Object.defineProperty(LockException.prototype, BRAND, { value: 'exception' });
Object.defineProperty(PlainLockError.prototype, BRAND, { value: 'plain' });

export function brandOf(error: unknown): 'exception' | 'plain' | undefined {
  const brand = (error as { [BRAND]?: unknown } | null | undefined)?.[BRAND];
  return brand === 'exception' || brand === 'plain' ? brand : undefined;
}

export function isLockException(error: unknown): error is LockException {
  return brandOf(error) === 'exception';
}

/** Causes can form a cycle. */
const MAX_CAUSES = 5;

/** Describes any error, including those that it wraps, because the server's reason is often only there. */
export function detailOf(error: unknown, depth = 0): string {
  if (isLockException(error)) return error.detail;
  if (!isError(error)) return String(error);
  if (brandOf(error) !== undefined || depth === MAX_CAUSES) return error.message;
  // A host with several addresses gives an AggregateError, which has no message of its own.
  const { errors } = error as Partial<AggregateError>;
  const causes: unknown[] = Array.isArray(errors) ? errors : [error.cause];
  const reasons = causes
    .filter(isError)
    .map((cause) => detailOf(cause, depth + 1))
    .filter((reason) => !error.message.includes(reason));
  return [error.message, reasons.join('; ')].filter(Boolean).join(': ') || (codeOf(error) ?? error.name);
}

/** Under Jest, the errors of Node's own modules come from another realm. */
function isError(value: unknown): value is Error {
  return value instanceof Error || Error.isError(value);
}

export function isRetryable(error: unknown): boolean {
  const { retryable = true } = Object(error) as { retryable?: boolean };
  return retryable;
}

export function isUnsent(error: unknown): boolean {
  return (Object(error) as { unsent?: unknown }).unsent === true;
}

/** Returns the first code among the causes, such as `57P01`. Unlike a message, it reveals no key or address. */
export function codeOf(cause: unknown): string | undefined {
  let error = cause;
  for (let depth = 0; depth < MAX_CAUSES && typeof error === 'object' && error !== null; depth += 1) {
    const { code, cause: next } = error as { code?: unknown; cause?: unknown };
    // Skips this package's own codes, which the caller already has.
    if (typeof code === 'string' && /^[A-Z\d_]{3,40}$/.test(code) && !code.startsWith('LOCK_')) return code;
    error = next;
  }
  return undefined;
}
