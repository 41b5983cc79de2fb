export { leaseDeadline } from '../core/contract/index.js';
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
  RecordState,
  RecordStore,
  RecordWatch,
  RenewOutcome,
  RenewRequest,
  StoreGuarantees,
  StoreHold,
  StoreHolder,
  StoreInspection,
  Timer,
  TransferRequest,
} from '../core/contract/index.js';
export { LockStoreError } from '../core/errors/index.js';
