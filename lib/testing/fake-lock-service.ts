import { LockEngine } from '../core/engine/lock.engine.js';
import { LockOptionsError } from '../core/errors/index.js';
import { Job } from '../core/job.js';
import { LockRuntime } from '../core/lock.runtime.js';
import { show } from '../core/options/index.js';
import { resolveModuleOptions, type LockModuleOptions } from '../lock-module.options.js';
import { LockService } from '../lock.service.js';
import { locksOf } from '../nest/decorators/lock.metadata.js';
import { LOCK_RUNTIME } from '../nest/decorators/locked-method.js';
import { testLocks } from './test-locks.js';

const ENOUGH = { reach: 'network', survivesFailover: true } as const;

/**
 * A `LockService` without Nest, for unit tests: bodies run under real locks in memory, keys and options are checked, a second
 * call with a key waits or is refused. It need not be closed, and keeps no process alive.
 *
 * @param options those of `LockModule.forRoot()`, or of {@link testLocks}. Without a store: locks that fulfil `guarantee: 'correctness'`
 * @throws LockOptionsError when an option is wrong
 * @example
 * ```ts
 * const service = new OrderService(repository, fakeLockService());
 * ```
 */
export function fakeLockService(options: LockModuleOptions = {}): LockService {
  const hasStore = options.store !== undefined || options.stores !== undefined;
  const { stores, instance, handOff, clock, defaults } = resolveModuleOptions(
    hasStore ? options : { ...testLocks({ guarantees: ENOUGH }).options, ...options },
  );
  const runtime = new LockRuntime(new LockEngine({ stores, label: instance, handOff, clock }), defaults);
  return new LockService(runtime);
}

/**
 * Gives an object that Nest has not created what its methods with `@DistributedLock` need.
 *
 * @param instance made by `new`; it is changed and returned
 * @param locks objects that get the same service exclude one another. Default: one of its own
 * @throws LockOptionsError when no method of the object has `@DistributedLock` or a job's decorator
 * @example
 * ```ts
 * const orders = withTestLocks(new OrderService(repository));
 * await orders.pay(7);
 * ```
 */
export function withTestLocks<T extends object>(instance: T, locks: LockService = fakeLockService()): T {
  if (!hasLockedMethod(instance)) {
    throw new LockOptionsError(
      `withTestLocks(): ${show(instance)} has no method with @DistributedLock. Give it an object of such a class, made by new.`,
    );
  }
  if (!(locks instanceof LockService)) {
    throw new LockOptionsError(
      `withTestLocks(): the locks are ${show(locks)}, but must be a LockService. Pass fakeLockService(), or fakeLockService(locks.options) for what testLocks() returns.`,
    );
  }
  // Not enumerable: the object still equals another one of its class.
  return Object.defineProperty(instance, LOCK_RUNTIME, { value: locks.runtime, configurable: true, writable: true });
}

function hasLockedMethod(instance: unknown): boolean {
  for (let object: unknown = instance; Object(object) === object; object = Object.getPrototypeOf(object)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(object as object))) {
      if (
        typeof value === 'function' &&
        (locksOf(value as object).length > 0 || Job.of(object as object, name) !== undefined)
      )
        return true;
    }
  }
  return false;
}
