export { leaseDeadline } from '../core/contract/index.js';
export type {
  AcquireRequest,
  AcquireResult,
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
  StoreHold,
  StoreHolder,
  StoreInspection,
  TransferRequest,
} from '../core/contract/index.js';
export { LockStoreError } from '../core/errors/index.js';
