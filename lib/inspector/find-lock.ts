import { isLockError, LockErrorCode } from '../core/errors/index.js';
import type { LockInspection } from '../core/runtime/inspection.js';
import type { LockService } from '../lock.service.js';

/** Inspects a key that an operator typed. An invalid key, such as a template copied from the page, is not held. */
export async function findLock(locks: LockService, store: string, key: string): Promise<LockInspection | undefined> {
  try {
    return await locks.inspect(key, { store });
  } catch (error) {
    if (isLockError(error, LockErrorCode.Key)) return undefined;
    throw error;
  }
}
