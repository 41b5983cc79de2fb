export { allowTestTransaction } from '../instrumentation/transactions/test-transactions.js';
export type {
  ConformanceHooks,
  ConformanceRunner,
  CreateWithSettings,
  EndFault,
  Hook,
  RecordConformance,
  StoreConformance,
} from './conformance/conformance-options.js';
export { recordConformance } from './conformance/record-conformance.js';
export { storeConformance } from './conformance/store-conformance.js';
export { fakeLockService } from './fake-lock-service.js';
export { fireTick } from './fire-tick.js';
export { manualClock, type ManualClock } from './manual-clock.js';
export { testIdempotency, type TestIdempotency } from './test-idempotency.js';
export { testLocks } from './test-locks.js';
export type { OutageOptions, Rival, TakenLock, TestLocks, TestLocksOptions, TestModuleOptions } from './test-locks.js';
export { withTestLocks } from './with-test-locks.js';
