/** Stable codes: recognise an error by these, since `instanceof` fails when a tree holds two copies of the package. */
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

/** Marks an exception of a transport that replaces a lock error. Registered, so that another copy of the package sees it too. */
export const REPLACES = Symbol.for('nestjs-distributed-lock:stands-for');

/** What every error of this package has in common. */
export abstract class LockError extends Error {
  abstract readonly code: LockErrorCode;
  /** The HTTP status that Nest answers with when no filter says otherwise. */
  abstract readonly statusCode: number;
  /** Keys and causes are nothing for a client: Nest 12 sends the status's own text instead of the message. */
  readonly expose = false;
  /** The key it is about, where there is one. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.key = key;
  }

  // Filters and `catch` accept an exception of a transport for the lock error that it replaces.
  static override [Symbol.hasInstance](value: unknown): boolean {
    const stoodFor = (value as { [REPLACES]?: unknown } | null | undefined)?.[REPLACES];
    const isInstance = Function.prototype[Symbol.hasInstance];
    return isInstance.call(this, value) || isInstance.call(this, stoodFor);
  }

  /** The same as {@link statusCode}: together they are how Nest 12 knows an error that has an HTTP status. */
  get status(): number {
    return this.statusCode;
  }

  /** What graphql sends with the message of an error that no interceptor has seen, as from a guard. */
  get extensions(): { readonly code: LockErrorCode } {
    return { code: this.code };
  }
}
