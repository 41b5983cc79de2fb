export { storeConformance } from './conformance/store-conformance.js';
export type { CreateWithSettings, StoreConformance } from './conformance/conformance-options.js';
export type { ConformanceHooks, EndFault, Hook, NotApplicable } from './conformance/conformance-options.js';
export type { ConformanceRunner } from './conformance/conformance-options.js';
export { checkHistory, createHistoryChecker } from './conformance/history-checker.js';
export type {
  HistoryChecker,
  FenceViolation,
  HistoryEvent,
  HistoryReport,
  Overlap,
  RecordedHold,
} from './conformance/history-checker.js';
export { fakeLockService, withTestLocks } from './fake-lock-service.js';
export { manualClock, type ManualClock } from './manual-clock.js';
export { testIdempotency } from './test-locks.js';
export { testLocks } from './test-locks.js';
export type { TakenLock, TestLockOptions, TestLocks, TestLocksOptions } from './test-locks.js';
export type { OutageOptions } from './test-locks.js';
export type { Rival } from './test-locks.js';
export { recordConformance } from './conformance/record-conformance.js';
