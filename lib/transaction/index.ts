export { lockInTransaction, type TransactionHold } from './lock-in-transaction.js';
export { LockTransactionError, type TransactionFailure, type TransactionState } from './transaction.errors.js';
export { transactionSchema } from './transaction.schema.js';
export type { TransactionLockMode, TransactionLockOptions } from './transaction.options.js';
export type {
  KnexTransaction,
  KyselyTransaction,
  QueryingTransaction,
  SqlTransaction,
  TransactionDialect,
  TransactionSource,
} from './transaction-source.js';
export { onceInTransaction, type OnceOptions } from './once-in-transaction.js';
export type { OnceResult, PlainData } from './once.record.js';
export type { ResultCodec } from '../core/options/result-codec.js';
export { onceSchema } from './once.schema.js';
export type { SqliteTransaction } from './once-in-sqlite.js';
