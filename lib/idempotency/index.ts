export type { RecordState, RecordStore, RecordWatch } from '../core/contract/index.js';
export { IdempotencyConflictError, IdempotencyMismatchError } from '../core/errors/index.js';
export { header, type HeaderKey, type HeaderKeyOptions } from './header.key.js';
export { IdempotencyModule } from './idempotency.module.js';
export type {
  IdempotencyEncryption,
  IdempotencyModuleOptions,
  IdempotencyOptions,
  IdempotencyOutcome,
} from './idempotency.options.js';
export { IdempotencyService } from './idempotency.service.js';
export { Idempotent, type HttpRequest, type IdempotentOptions } from './idempotent.decorator.js';
