export { lockInTransaction, type TransactionHold } from './lock-in-transaction.js';
export { LockTransactionError, type TransactionFailure, type TransactionState } from './transaction-errors.js';
export type { TransactionLockMode, TransactionLockOptions } from './transaction-options.js';
export type { SqlDialect } from '../sql/dialect.js';
export type { SqlAdapter, SqlClient } from '../sql/executor.js';
export { onceInTransaction, type OnceOptions } from './once-in-transaction.js';
export type { OnceResult, PlainData } from './once-record.js';
export type { ResultCodec } from '../core/options/plain-data.js';
