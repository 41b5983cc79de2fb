import { HttpException } from '@nestjs/common';
import { printable } from '../../utils/printable.js';

/**
 * The stable error codes. Check them with `isLockError()`, because an application's own error can have the same `code`.
 */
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

/** An error of this package: either a {@link LockException} or a plain `Error`. `isLockError()` recognizes both. */
export interface LockError extends Error {
  readonly code: LockErrorCode;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;
}

/**
 * Marks the errors of this package with their kind. The symbol is global, so that other copies of the package recognize
 * them.
 */
const BRAND = Symbol.for('nestjs-distributed-lock:error');

/**
 * The base class of the errors that a correct application can expect, such as contention or an outage. It is an
 * `HttpException`, and its `message` and response are safe to send to a client. {@link detail}, `stack` and
 * `toString()` are for logs.
 */
export abstract class LockException extends HttpException implements LockError {
  abstract readonly code: LockErrorCode;
  /** The key that the error concerns, if any. */
  readonly key: string | undefined;
  /** The suggested delay before a retry, in whole seconds, or `undefined` if a retry cannot help. */
  readonly retryAfter: number | undefined;
  /**
   * The description for the developer. It can contain the key, the holder and the address of the store. Control
   * characters are escaped.
   */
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
   * The fields that are safe to send besides the message. GraphQL servers add them to the error in their response.
   *
   * From version 14.2, `@nestjs/apollo` adds `status`, and replaces the `code` of a 423 with `INTERNAL_SERVER_ERROR`.
   * To keep the code, set `autoTransformHttpErrors: false` in `GraphQLModule`, which also applies to your own
   * exceptions.
   */
  get extensions(): { readonly code: LockErrorCode; readonly retryAfter?: number } {
    const { code, retryAfter } = this;
    return retryAfter === undefined ? { code } : { code, retryAfter };
  }

  override toString(): string {
    return `${this.name}: ${this.detail}`;
  }
}

/**
 * The base class of the errors that need a developer's attention. They have no status, so Nest logs them and responds
 * with 500.
 */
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

/** Returns the kind of an error of this package, or `undefined` for any other value. */
export function brandOf(error: unknown): 'exception' | 'plain' | undefined {
  const brand = (error as { [BRAND]?: unknown } | null | undefined)?.[BRAND];
  return brand === 'exception' || brand === 'plain' ? brand : undefined;
}

export function isLockException(error: unknown): error is LockException {
  return brandOf(error) === 'exception';
}

/** Limits the search through an error's causes, which can form a cycle. */
const MAX_CAUSES = 5;

/**
 * Returns the description of any error for a log or another error's message. It includes the errors that another
 * library has wrapped, because the server's reason is often only there.
 */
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

/** Whether a retry can succeed after a store has thrown `error`. A store denies that with `retryable: false`. */
export function isRetryable(error: unknown): boolean {
  const { retryable = true } = Object(error) as { retryable?: boolean };
  return retryable;
}

/** Whether a store has declared, with `unsent: true`, that its failed request never reached the server. */
export function isUnsent(error: unknown): boolean {
  return (Object(error) as { unsent?: unknown }).unsent === true;
}

/**
 * Returns the first error code in a chain of causes, such as `ECONNREFUSED` or `57P01`. Unlike a message, a code cannot
 * reveal a key or an address.
 */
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
