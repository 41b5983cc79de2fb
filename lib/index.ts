export { LOCK_MODULE_OPTIONS, LockModule, type LockModuleExtras, type LockOptionsFactory } from './lock.module.js';
export type { HandOffOptions, LockModuleOptions } from './lock-module-options.js';
export { LockService } from './lock.service.js';
export { createLockService, type StandaloneLockOptions, type StandaloneLockService } from './lock-standalone.js';
export type { CampaignOptions } from './core/runtime/campaign.js';
export type { ResumeOptions } from './core/runtime/lock-runtime.js';
export type { ListOptions, LockHolder, LockInspection } from './core/runtime/inspection.js';
export {
  DistributedLock,
  type Lockable,
  type LockedMethodDecorator,
} from './nest/decorators/distributed-lock.decorator.js';
export type { ContendedCall, DistributedLockOptions } from './nest/decorators/distributed-lock.decorator.js';
export type { ReturnShape } from './nest/lock-metadata.js';
export { LockKey } from './nest/decorators/lock-key.decorator.js';
export { LockInterceptor } from './nest/interceptors/lock.interceptor.js';
export { OnOneInstance, WithoutOverlapping } from './nest/jobs/job.decorator.js';
export type { JobOptions, OnOneInstanceOptions, RunJobOptions, WithoutOverlappingOptions } from './core/jobs/job.js';
export type { CronJobLike } from './core/jobs/tick.js';
export {
  LeaderElection,
  type LeaderElectionOptions,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from './nest/leaders/leader-election.decorator.js';
export { lockKey, type KeyValue } from './core/keys/index.js';
export type { Lock, LockBody, LockJson } from './core/engine/lock.js';
export type { LockEventSubject, LockEventListener, LockEventName, LockEvents } from './core/engine/lock-events.js';
export type { LockTelemetry, LockTelemetrySource, StoreName } from './core/engine/lock-telemetry.js';
export type { HoldTrace, LockTracer, TracedLock, WaitTrace } from './core/engine/lock-telemetry.js';
export type {
  AcquireOptions,
  ContendedInfo,
  Duration,
  LockOptions,
  OnContended,
  ResolvedLockOptions,
} from './core/options/index.js';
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
  LockUnavailableError,
  type LockError,
  type LockErrorsByCode,
} from './core/errors/index.js';
export type { Clock, HolderInfo, LockMode, LockStore, StoreGuarantees, Timer } from './core/contract/index.js';
