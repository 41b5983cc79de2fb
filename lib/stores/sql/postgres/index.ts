export type { PoolOwner } from '../../../sql-access/executor.js';
export type { SchemaFeature } from '../../../sql-access/tables/declaration.js';
export { postgresSchema, type SchemaOptions } from '../../../sql-access/tables/schema.js';
export type { PostgresPool } from './postgres-driver.js';
export type { PostgresStoreOptions } from './postgres-options.js';
export { postgresRecords, type PostgresRecordsOptions } from './postgres-records.js';
export { postgresStore } from './postgres-store.js';
