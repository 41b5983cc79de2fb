import type { FactoryProvider, Type } from '@nestjs/common';
import type { LockStore } from '../../core/contract/index.js';
import { checkStore, NestjsLockStore } from './nestjs-lock-store.js';

export type { NestjsLockResult, NestjsLockStore } from './nestjs-lock-store.js';

/** The part of `LocksStorage` that this package uses. */
interface LockSourceRegistry {
  registerSource(source: NestjsLockStore): void;
}

/**
 * Creates a provider that registers a lock store with `@nestjs/locks`. It opens the store at start-up, with retries for
 * up to 30 s, and closes it at shutdown, which releases no lease. On etcd, the lock of a stopped process expires after
 * 1 to 1.5 times its `ttl`, and at least two seconds.
 *
 * @param storage the class `LocksStorage` of `@nestjs/locks`
 * @throws LockOptionsError if the store lacks per-lock ttls or fencing tokens, as ZooKeeper and Redlock do
 * @experimental It is tested against that package's store contract only, and can change in any release.
 * @example
 * ```ts
 * providers: [provideLockStore(LocksStorage, redisStore({ url: 'redis://localhost:6379' }))]
 * ```
 */
export function provideLockStore(
  storage: Type<LockSourceRegistry>,
  store: LockStore,
): FactoryProvider<NestjsLockStore> {
  checkStore(store);
  return {
    provide: Symbol('nestjs-distributed-lock:nestjs-locks'),
    inject: [storage],
    useFactory: async (registry: LockSourceRegistry) => {
      const source = lockStoreOf(store);
      registry.registerSource(source);
      await source.open();
      return source;
    },
  };
}

/**
 * Adapts a store to `@nestjs/locks` for manual registration: `storage.registerSource(lockStoreOf(store))`.
 *
 * @experimental It can change in any release.
 */
export function lockStoreOf(store: LockStore): NestjsLockStore {
  return new NestjsLockStore(store);
}
