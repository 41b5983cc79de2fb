export { LOCK_MODULE_OPTIONS, LockModule, type LockModuleExtras, type LockOptionsFactory } from './lock.module.js';
export type { HandOffOptions, LockModuleOptions } from './lock-module.options.js';
export { LockService } from './lock.service.js';
export type { CampaignOptions } from './leaders/campaign.js';
export type { ListOptions, LockHolder, LockInspection } from './lock.inspection.js';
export { DistributedLock, type Lockable, type LockedMethodDecorator } from './decorators/distributed-lock.decorator.js';
export type { ContendedCall, DistributedLockOptions, ReturnShape } from './decorators/distributed-lock.options.js';
export { LockKey } from './decorators/lock-key.decorator.js';
export { LockInterceptor } from './interceptors/lock.interceptor.js';
export type { LockErrorAnswer, LockHandling } from './interceptors/lock.handling.js';
export { OnOneInstance, WithoutOverlapping } from './jobs/job.decorators.js';
export type { JobOptions } from './jobs/job.js';
export {
  LeaderElection,
  type LeaderElectionOptions,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from './leaders/leader-election.decorator.js';
export { lockKey, type KeyValue } from './keys/index.js';
export type { Lock, LockBody, LockJson } from './engine/lock.js';
export type { LockEventAbout, LockEventListener, LockEventName, LockEvents } from './engine/lock.events.js';
export type { LockTelemetry, LockTelemetrySource, StoreName } from './engine/lock.telemetry.js';
export type { HoldTrace, LockTracer, TracedLock, WaitTrace } from './engine/lock.telemetry.js';
export type {
  AcquireOptions,
  ContendedInfo,
  Duration,
  LockOptions,
  OnContended,
  ResolvedLockOptions,
} from './options/index.js';
export * from './errors/index.js';
export { leaseDeadline } from './contract/index.js';
export type {
  AcquireRequest,
  AcquireResult,
  Clock,
  HolderInfo,
  ListedKey,
  ListRequest,
  LockMode,
  LockStore,
  QueueStatus,
  RenewOutcome,
  RenewRequest,
  StoreGuarantees,
  StoreHold,
  StoreHolder,
  StoreInspection,
  Timer,
} from './contract/index.js';
