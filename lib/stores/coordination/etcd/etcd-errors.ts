import { isLockError, LockStoreError, type LockError } from '../../../core/errors/index.js';

// gRPC status codes.
const CANCELLED = 1;
const UNKNOWN = 2;
const DEADLINE_EXCEEDED = 4;
const PERMISSION_DENIED = 7;
const UNIMPLEMENTED = 12;
const INTERNAL = 13;
const UNAVAILABLE = 14;
const TRANSIENT = [CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE];

/** Errors that prove that a request was not applied. */
const NOT_SENT =
  /No connection established|Name resolution failed|etcdserver: (no leader|not leader|too many requests)|circuit breaker/;
const PERMANENT =
  /permission denied|authentication failed|authentication is not enabled|user name (is empty|not found)|user is not/i;

const matching =
  (pattern: RegExp) =>
  (error: unknown): boolean =>
    pattern.test(textOf(error));
export const isLeaseGone = matching(/requested lease not found|EtcdLeaseInvalidError/);
export const isLeaseTaken = matching(/lease already exists/);
const isTokenRefused = matching(/revision of auth store is old|auth: revision in header is old|invalid auth token/);

export class StaleLoginError extends Error {
  override readonly name = 'StaleLoginError';

  constructor() {
    super('the auth token is no longer accepted');
  }
}

/** Whether etcd has refused the auth token, as after its expiry or a change of permissions. */
export function isStaleLogin(error: unknown): boolean {
  return error instanceof StaleLoginError || isTokenRefused(error);
}

export function timeoutError(timeout: number): Error {
  return Object.assign(new Error(`no reply within ${Math.round(timeout)} ms`), { code: DEADLINE_EXCEEDED });
}

export class MalformedReplyError extends Error {
  override readonly name = 'MalformedReplyError';

  constructor(problem: string) {
    super(`unexpected reply to ${problem}. Check the client for an interceptor or a patch that changes replies`);
  }
}

/** `transient`: a retry may succeed. `maybeApplied`: the request may have been applied, or may still be. */
export function failureOf(error: unknown): { readonly transient: boolean; readonly maybeApplied: boolean } {
  if (error instanceof MalformedReplyError) return { transient: false, maybeApplied: true };
  if (isStaleLogin(error)) return { transient: true, maybeApplied: false };
  const code = codeOf(error);
  const text = textOf(error);
  const transient = code === undefined ? /circuit breaker|Broken/i.test(text) : TRANSIENT.includes(code);
  return { transient, maybeApplied: transient && !NOT_SENT.test(text) };
}

export function toLockError(error: unknown, address: string): LockError {
  if (isLockError(error)) return error;
  const code = codeOf(error);
  const text = textOf(error);
  const permanent = code === PERMISSION_DENIED || code === UNIMPLEMENTED || PERMANENT.test(text);
  return new LockStoreError(`etcd at ${address}: ${text}`, { cause: clean(error), retryable: !permanent });
}

/** Rewords the failure of `open()` if no member was reachable or replied in time. */
export function unreached(address: string, timeout: number, failure: unknown): unknown {
  const { cause } = Object(failure) as { cause?: unknown };
  const text = textOf(cause);
  const late = isDeadline(cause);
  if (!(late || codeOf(cause) === UNAVAILABLE) || text.includes('etcdserver:')) return failure;
  const problem = late ? `did not reply within ${timeout} ms` : `cannot be reached within ${timeout} ms: ${text}`;
  return new LockStoreError(`etcd at ${address} ${problem}`, { cause });
}

export function isDeadline(error: unknown): boolean {
  return codeOf(error) === DEADLINE_EXCEEDED;
}

/** Returns a copy that is safe to log, because the call's metadata includes the auth token. */
function clean(error: unknown): Error {
  const copy: Error & { code?: unknown } = new Error(textOf(error));
  if (error instanceof Error) copy.name = error.name === 'Error' ? error.constructor.name : error.name;
  copy.code = codeOf(error);
  return copy;
}

/** etcd3 keeps the gRPC status code only in the message. */
function codeOf(error: unknown): number | undefined {
  const { code } = Object(error) as { code?: unknown };
  if (typeof code === 'number') return code;
  const named = /^(?:\w+: )?(\d+) [A-Z_]+: /.exec(textOf(error))?.[1];
  return named === undefined ? undefined : Number(named);
}

function textOf(error: unknown): string {
  if (error instanceof Error) return error.message || error.name;
  return typeof error === 'string' ? error : 'unknown error';
}
