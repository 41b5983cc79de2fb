export type { RecordStore } from '../core/contract/index.js';
export type {
  IdempotencyEventListener,
  IdempotencyEventName,
  IdempotencyEvents,
  IdempotencyEventSubject,
} from '../core/engine/reporting/idempotency-events.js';
export {
  IdempotencyConflictError,
  IdempotencyMismatchError,
  IdempotencyNotReplayableError,
} from '../core/errors/index.js';
export type { ResultCodec } from '../core/result-codec.js';
export type { IdempotencyScope } from './identity/scope.js';
export { header, type HeaderKey, type HeaderKeyOptions } from './identity/header-key.js';
export { IdempotentReplay } from './http/route-handler.js';
export { IDEMPOTENCY_MODULE_OPTIONS, IdempotencyModule } from './idempotency.module.js';
export type {
  IdempotencyEncryption,
  IdempotencyModuleAsyncOptions,
  IdempotencyModuleOptions,
  IdempotencyOptions,
  IdempotencyOutcome,
} from './idempotency-options.js';
export type { IdempotencyRecord, IdempotencyRecordOptions } from './records/record-lookup.js';
export { IdempotencyService } from './idempotency.service.js';
export { Idempotent, type IdempotentOptions } from './idempotent.decorator.js';
