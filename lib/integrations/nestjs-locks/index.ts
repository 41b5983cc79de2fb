import type { FactoryProvider, Type } from '@nestjs/common';
import type { LockStore } from '../../core/contract/index.js';
import { NestjsLockStore } from './nestjs-lock.store.js';

export type { NestjsLockResult, NestjsLockStore } from './nestjs-lock.store.js';

/** `LocksStorage` of `@nestjs/locks`, as far as it is used. */
export interface LockSourceRegistry {
  registerSource(source: NestjsLockStore): void;
}

/**
 * A provider that makes a store the one of `@nestjs/locks`. It connects when the application starts, and closes the store when it shuts down.
 *
 * @param storage the class `LocksStorage` of `@nestjs/locks`
 * @param store one that has a ttl for each lock, and fencing tokens: Redis, etcd, SQLite, memory, or Postgres and MySQL in mode `table`
 * @throws LockOptionsError when the store has none
 * @example
 * ```ts
 * providers: [provideLockStore(LocksStorage, redisStore({ url: 'redis://localhost:6379' }))]
 * ```
 */
export function provideLockStore(
  storage: Type<LockSourceRegistry>,
  store: LockStore,
): FactoryProvider<NestjsLockStore> {
  const source = lockStoreOf(store);
  return {
    provide: Symbol('nestjs-distributed-lock:nestjs-locks'),
    inject: [storage],
    useFactory: async (registry: LockSourceRegistry) => {
      registry.registerSource(source);
      await source.open();
      return source;
    },
  };
}

/** The same as a plain object, to register it yourself: `storage.registerSource(lockStoreOf(store))`. */
export function lockStoreOf(store: LockStore): NestjsLockStore {
  return new NestjsLockStore(store);
}
