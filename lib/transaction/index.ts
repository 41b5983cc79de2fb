export type { ResultCodec } from '../core/result-codec.js';
export type { SqlAdapter, SqlClient, SqlDialect } from '../sql-access/libraries/common/client.js';
export { lockInTransaction, type TransactionHold } from './lock-in-transaction.js';
export { onceInTransaction, type OnceOptions, type OnceResult, type PlainData } from './once-in-transaction.js';
export { LockTransactionError, type TransactionFailure, type TransactionState } from './transaction-errors.js';
export type { TransactionLockOptions } from './transaction-options.js';
