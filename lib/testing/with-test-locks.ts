import { LockOptionsError } from '../core/errors/index.js';
import { readModuleOptions } from '../idempotency/idempotency-options.js';
import { idempotentMethodIn } from '../idempotency/idempotent-method.js';
import {
  IDEMPOTENCY_RUNTIME,
  IdempotencyRuntime,
  IdempotencyRuntimeRef,
} from '../idempotency/records/idempotency-runtime.js';
import { isDispatcher } from '../jobs/nest/dispatch-jobs.decorator.js';
import { Job } from '../jobs/nest/job.js';
import { LockService } from '../lock.service.js';
import { locksOf } from '../nest/lock-metadata.js';
import { LOCK_RUNTIME, LockRuntimeRef } from '../nest/runtime-ref.js';
import { memoryRecords } from '../stores/memory/index.js';
import { show } from '../utils/show.js';
import { fakeLockService } from './fake-lock-service.js';
import { testIdempotency } from './test-idempotency.js';

/**
 * Makes the decorated methods of an object from `new` work, and returns that object. Its `@Idempotent` methods get
 * their own records in memory, and can name any record store.
 *
 * @param locks the service to lock with; objects that share one exclude each other. If the object also injects a
 * `LockService`, pass that one, or its `current()` does not see these locks. Default: a new {@link fakeLockService}
 */
export function withTestLocks<T extends object>(instance: T, locks: LockService = fakeLockService()): T {
  if (!hasDecoratedMethod(instance)) {
    throw new LockOptionsError(
      `withTestLocks(): ${show(instance)} has no method with @DistributedLock or @Idempotent. Pass an instance of a class that has one.`,
    );
  }
  if (!(locks instanceof LockService)) {
    throw new LockOptionsError(
      `withTestLocks(): the locks are ${show(locks)}, but must be a LockService. Pass fakeLockService(), or fakeLockService(locks.options) for what testLocks() returns.`,
    );
  }
  const { clock } = locks.runtime.engine;
  const createStore = () => memoryRecords({ singleProcess: true, clock });
  const settings = readModuleOptions({ ...testIdempotency(), records: createStore(), clock });
  const records = new IdempotencyRuntime(settings, createStore);
  // Not enumerable, so that deep equality checks in tests ignore them.
  const hidden = { configurable: true, writable: true };
  return Object.defineProperties(instance, {
    [LOCK_RUNTIME.property]: { ...hidden, value: new LockRuntimeRef(locks.runtime) },
    [IDEMPOTENCY_RUNTIME.property]: { ...hidden, value: new IdempotencyRuntimeRef(records) },
  });
}

function hasDecoratedMethod(instance: unknown): boolean {
  for (let object: unknown = instance; Object(object) === object; object = Object.getPrototypeOf(object)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(object as object))) {
      if (
        typeof value === 'function' &&
        (locksOf(value as object).length > 0 ||
          Job.declaredBy(object as object, name) !== undefined ||
          isDispatcher(object as object, name) ||
          idempotentMethodIn(object as object, name) !== undefined)
      )
        return true;
    }
  }
  return false;
}
