// The module
export { LOCK_MODULE_OPTIONS, LockModule } from './lock.module.js';
export type {
  LockModuleAsyncOptions,
  LockModuleExtras,
  LockModuleOptions,
  LockOptionsFactory,
} from './lock-module-options.js';
export type { Clock, LockStore, StoreGuarantees } from './core/contract/index.js';
export type { LockTelemetry } from './core/engine/reporting/lock-telemetry.js';

// Decorators
export {
  DistributedLock,
  type DistributedLockOptions,
  type LockedMethodDecorator,
} from './nest/decorators/distributed-lock.decorator.js';
export type { ContendedCall } from './nest/decorators/locked-method.js';
export { LockKey } from './nest/decorators/lock-key.decorator.js';
export { LockInterceptor } from './nest/interceptors/lock.interceptor.js';

// The service
export { LockService } from './lock.service.js';
export { createLockService, type StandaloneLockOptions, type StandaloneLockService } from './lock-standalone.js';
export { keepLocks, type KeepLocksOptions } from './core/runtime/keep-locks.js';
export type { Lock, LockBody, LockJson } from './core/engine/holding/lock.js';
export type {
  LockEventListener,
  LockEventName,
  LockEvents,
  LockEventSubject,
} from './core/engine/reporting/lock-events.js';
export { lockKey, type KeyValue } from './core/keys/index.js';
export type { AcquireOptions, ContendedInfo, Duration, LockOptions, OnContended } from './core/options/index.js';
export type { ListOptions, LockHolder, LockInspection } from './core/runtime/inspection.js';
export type { ResumeOptions } from './core/runtime/lock-runtime.js';

// Jobs and leaders
export { DispatchJobs } from './jobs/nest/dispatch-jobs.decorator.js';
export type { FailedTick, JobStatus } from './jobs/job-operations.js';
export { OnOneInstance, WithoutOverlapping } from './jobs/nest/job.decorator.js';
export type { OnOneInstanceOptions, RunJobOptions, WithoutOverlappingOptions } from './jobs/job-options.js';
export type { CurrentTick } from './jobs/claims/job-run.js';
export type { CronJobLike } from './jobs/timetable/cron-internals.js';
export {
  LeaderElection,
  type LeaderElectionOptions,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from './nest/leaders/leader-election.decorator.js';
export type { CampaignOptions } from './core/runtime/campaign.js';

// Errors
export {
  isLockError,
  LockContendedError,
  LockErrorCode,
  LockException,
  LockKeyError,
  LockLostError,
  LockOptionsError,
  LockReentrancyError,
  LockShutdownError,
  LockStoreError,
  LockUnavailableError,
  type LockError,
} from './core/errors/index.js';
