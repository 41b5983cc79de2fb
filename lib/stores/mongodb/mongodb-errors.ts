import { detailOf, LockStoreError } from '../../core/errors/index.js';
import type { MongodbSettings } from './mongodb-options.js';

// https://www.mongodb.com/docs/manual/reference/error-codes/
const AUTHENTICATION_FAILED = 18;
const UNAUTHORIZED = Object.values({
  Unauthorized: 13,
  // The shared tiers of Atlas refuse a login or a command with it.
  AtlasError: 8_000,
});
const UNSUPPORTED = Object.values({
  CommandNotFound: 59,
  CommandNotSupported: 115,
  InvalidPipelineOperator: 168,
  NotImplemented: 238,
  // The meaning in Amazon DocumentDB.
  FeatureNotSupported: 303,
  UndefinedVariable: 17_276,
  UnrecognizedPipelineStage: 40_324,
});
const MISCONFIGURED = Object.values({
  BadValue: 2,
  FailedToParse: 9,
  TypeMismatch: 14,
  CannotCreateIndex: 67,
  InvalidOptions: 72,
  InvalidNamespace: 73,
  IndexKeySpecsConflict: 86,
  DocumentValidationFailure: 121,
  CommandNotSupportedOnView: 166,
  APIVersionError: 322,
  APIStrictError: 323,
  MechanismUnavailable: 334,
  DuplicateKey: 11_000,
  DatabaseDifferCase: 13_297,
});
/** Errors that occur before the driver has a connection. With `retryWrites` off, the command was then never sent. */
const UNSENT = ['MongoServerSelectionError', 'MongoWaitQueueTimeoutError', 'MongoPoolClearedError'];

export function serverCodeOf(error: unknown): number | undefined {
  const { code } = Object(error) as { readonly code?: unknown };
  return typeof code === 'number' ? code : undefined;
}

/** Whether the server has refused single writes of a bulk. `error` comes from {@link commandError}. */
export function hasWriteErrors(error: unknown): boolean {
  const { writeErrors } = Object((Object(error) as Partial<Error>).cause) as { readonly writeErrors?: unknown };
  return Array.isArray(writeErrors) && writeErrors.length > 0;
}

export function commandError(cause: unknown, settings: MongodbSettings): LockStoreError {
  const { database } = settings;
  const code = serverCodeOf(cause) ?? 0;
  const failure = describeFailure(cause, settings);
  if (code !== AUTHENTICATION_FAILED && !UNAUTHORIZED.includes(code)) {
    return new LockStoreError(failure, { cause, unsent: UNSENT.includes(nameOf(cause)) });
  }
  const role = code === AUTHENTICATION_FAILED ? '' : `, and that the user has the role readWrite on "${database}"`;
  return new LockStoreError(`${failure}. Check the user, the password and authSource in url${role}.`, {
    cause,
    retryable: false,
  });
}

/** Converts an error at start-up. Any that is not listed, such as that of an election, is retryable. */
export function startUpError(cause: unknown, settings: MongodbSettings): LockStoreError {
  const code = serverCodeOf(cause) ?? 0;
  if (UNSUPPORTED.includes(code) || nameOf(cause) === 'MongoCompatibilityError')
    return unsupportedError(`it replied: ${detailOf(cause)}`, settings, cause);
  if (!MISCONFIGURED.includes(code) && nameOf(cause) !== 'MongoMissingDependencyError')
    return commandError(cause, settings);
  return new LockStoreError(
    `${describeFailure(cause, settings)}. Check the database, the options, and that "${settings.collection}" is an ` +
      'ordinary collection that only the store uses.',
    { cause, retryable: false },
  );
}

export function unsupportedError(problem: string, { address }: MongodbSettings, cause?: unknown): LockStoreError {
  return new LockStoreError(
    `The server at ${address} cannot be used, because ${problem.replace(/\.$/, '')}. The store needs MongoDB 5.0 or ` +
      'later. With an older or merely compatible server, use another store, such as Redis.',
    { cause, retryable: false },
  );
}

function describeFailure(cause: unknown, { address }: MongodbSettings): string {
  return `MongoDB at ${address} failed: ${detailOf(cause)}`.replace(/\.$/, '');
}

function nameOf(error: unknown): string {
  return String((Object(error) as Partial<Error>).name);
}
