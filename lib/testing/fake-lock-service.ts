import { LockEngine } from '../core/engine/lock-engine.js';
import { LockRuntime } from '../core/runtime/lock-runtime.js';
import { resolveModuleOptions, type LockModuleOptions } from '../lock-module-options.js';
import { LockService } from '../lock.service.js';
import { testLocks } from './test-locks.js';

const CORRECTNESS_GUARANTEES = { reach: 'network', survivesFailover: true } as const;

/**
 * Creates a real `LockService` in memory, for unit tests without Nest. It needs no closing.
 *
 * @param options the options of `LockModule.forRoot()`, or `testLocks().options`. Without `store` or `stores`, a lock
 * can name any store, and each satisfies `guarantee: 'correctness'`
 */
export function fakeLockService(options: LockModuleOptions = {}): LockService {
  const { clock } = options;
  const inMemory = () => testLocks({ guarantees: CORRECTNESS_GUARANTEES, ...(clock && { clock }) }).options;
  const hasStore = options.store !== undefined || options.stores !== undefined;
  const resolved = resolveModuleOptions({ ...(!hasStore && inMemory()), ...options, instrument: false });
  const { stores, instance, handOff, defaults } = resolved;
  const createStore = hasStore ? resolved.createStore : () => inMemory().store;
  const engine = new LockEngine({ stores, createStore, label: instance, handOff, clock });
  return new LockService(new LockRuntime(engine, defaults));
}
