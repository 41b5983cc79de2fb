import type { MongoServerSelectionError } from 'mongodb';
import { detailOf, LockStoreError } from '../../core/errors/index.js';
import type { MongodbSettings } from './mongodb-options.js';

// The codes are listed at https://www.mongodb.com/docs/manual/reference/error-codes/
const AUTHENTICATION_FAILED = 18;
/** `Unauthorized`, and the code with which the shared tiers of Atlas refuse a login or a command. */
const UNAUTHORIZED = [13, 8_000];
/** Timeouts on the server, and the errors of a member that is shutting down or is not the primary. */
const TRANSIENT = [50, 64, 91, 189, 262, 10_107, 11_600, 11_602, 13_435, 13_436];
/** Errors that occur before the driver has a connection. With `retryWrites` off, the command was then never sent. */
const UNSENT = ['MongoServerSelectionError', 'MongoWaitQueueTimeoutError', 'MongoPoolClearedError'];

/** Returns the code of an error with which the server has replied, or `undefined` if there was no reply. */
export function serverCodeOf(error: unknown): number | undefined {
  const { code } = Object(error) as { readonly code?: unknown };
  return typeof code === 'number' ? code : undefined;
}

/** Converts the error of a command. */
export function commandError(cause: unknown, { address, database }: MongodbSettings): LockStoreError {
  const code = serverCodeOf(cause) ?? 0;
  const failure = `MongoDB at ${address} failed: ${detailOf(cause)}`.replace(/\.$/, '');
  if (code !== AUTHENTICATION_FAILED && !UNAUTHORIZED.includes(code)) {
    return new LockStoreError(failure, { cause, unsent: UNSENT.includes(nameOf(cause)) });
  }
  const role = code === AUTHENTICATION_FAILED ? '' : `, and that the user has the role readWrite on "${database}"`;
  return new LockStoreError(`${failure}. Check the user, the password and authSource in url${role}.`, {
    cause,
    retryable: false,
  });
}

/** Converts an error at start-up, where a command that the server refuses shows that it lacks a feature. */
export function startUpError(cause: unknown, settings: MongodbSettings): LockStoreError {
  const error = commandError(cause, settings);
  const code = serverCodeOf(cause);
  const isRefused = code === undefined ? nameOf(cause) === 'MongoCompatibilityError' : !TRANSIENT.includes(code);
  return isRefused && error.retryable ? unsupportedError(`it replied: ${detailOf(cause)}`, settings, cause) : error;
}

export function unsupportedError(problem: string, { address }: MongodbSettings, cause?: unknown): LockStoreError {
  return new LockStoreError(
    `The server at ${address} cannot be used, because ${problem.replace(/\.$/, '')}. The store needs MongoDB 5.0 or ` +
      'later, and an ordinary collection. With an older or merely compatible server, use another store, such as Redis.',
    { cause, retryable: false },
  );
}

/** Whether a replica set responds but is between two primaries, as opposed to being unreachable or misconfigured. */
export function isFailover(error: unknown): boolean {
  const { reason } = Object(error) as Partial<MongoServerSelectionError>;
  const members = [...(reason?.servers.values() ?? [])];
  return members.some(({ type }) => type === 'RSSecondary') || TRANSIENT.includes(serverCodeOf(error) ?? 0);
}

function nameOf(error: unknown): string {
  return String((Object(error) as Partial<Error>).name);
}
