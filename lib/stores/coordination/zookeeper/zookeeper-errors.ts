import { isLockError, LockStoreError, type LockError } from '../../../core/errors/index.js';

export const ZK = {
  connectionLoss: -4,
  unimplemented: -6,
  badArguments: -8,
  noNode: -101,
  noAuth: -102,
  nodeExists: -110,
  notEmpty: -111,
  sessionExpired: -112,
  invalidAcl: -114,
  authFailed: -115,
} as const;

const PERMANENT: readonly number[] = [ZK.noAuth, ZK.invalidAcl, ZK.authFailed, ZK.unimplemented, ZK.badArguments];

const HINTS: Readonly<Record<number, string>> = {
  [ZK.unimplemented]: ' (locks need ZooKeeper 3.5 or later: upgrade the server)',
  [ZK.noAuth]: ' (the client lacks permission under the root path: check the acl and auth options)',
  [ZK.invalidAcl]: ' (a creator ACL needs an authenticated client: set the auth option)',
};

/** Codes above this are system or connection errors, which leave a request's outcome unknown. */
const API_ERROR = -100;

export function codeOf(error: unknown): number | undefined {
  const { code } = Object(error) as { code?: unknown };
  return typeof code === 'number' ? code : undefined;
}

/** Whether the request that failed with `error` may have been applied, or may still be. */
export function isUnknown(error: unknown): boolean {
  const code = codeOf(error);
  return code === undefined || code > API_ERROR;
}

export async function unlessGone<T, F = undefined>(request: Promise<T>, otherwise?: F): Promise<T | F> {
  try {
    return await request;
  } catch (error) {
    if (codeOf(error) === ZK.noNode) return otherwise as F;
    throw error;
  }
}

export function toLockError(error: unknown, address: string): LockError {
  if (isLockError(error)) return error;
  const code = codeOf(error);
  const text = error instanceof Error ? error.message.replace(/^Exception: /, '') : String(error);
  return new LockStoreError(`zookeeper at ${address}: ${text}${HINTS[code ?? 0] ?? ''}`, {
    cause: error,
    retryable: code === undefined || !PERMANENT.includes(code),
  });
}
