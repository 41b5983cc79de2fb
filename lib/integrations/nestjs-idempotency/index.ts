import type { FactoryProvider, OnApplicationShutdown, Type } from '@nestjs/common';
import type { RecordStore } from '../../core/contract/index.js';

export type { RecordState, RecordStore, RecordWatch } from '../../core/contract/index.js';

/** `IdempotencyStorage` of `@nestjs/idempotency`, as far as it is used. */
export interface RecordSourceRegistry {
  registerSource(source: RecordStore): void;
}

/**
 * A provider that makes a store of records the one of `@nestjs/idempotency`. It connects when the application starts, and closes the store when it
 * shuts down.
 *
 * @param storage the class `IdempotencyStorage` of `@nestjs/idempotency`
 * @example
 * ```ts
 * providers: [provideIdempotencyStore(IdempotencyStorage, redisRecords({ url: 'redis://localhost:6379' }))]
 * ```
 */
export function provideIdempotencyStore(
  storage: Type<RecordSourceRegistry>,
  records: RecordStore,
): FactoryProvider<OnApplicationShutdown> {
  return {
    provide: Symbol('nestjs-distributed-lock:nestjs-idempotency'),
    inject: [storage],
    useFactory: async (registry: RecordSourceRegistry) => {
      registry.registerSource(records);
      await records.open();
      // The store itself is not the provider: its #private members would throw behind an instrument's Proxy.
      return { onApplicationShutdown: () => records.close() };
    },
  };
}
