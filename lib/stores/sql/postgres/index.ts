export type { PoolOwner } from '../../../sql/executor.js';
export type { SchemaFeature } from '../../../sql/tables/declaration.js';
export { postgresSchema, type SchemaOptions } from '../../../sql/tables/schema.js';
export type { PostgresPool } from './postgres-driver.js';
export type { PostgresStoreOptions } from './postgres-options.js';
export { postgresRecords, type PostgresRecordsOptions } from './postgres-records.js';
export { postgresStore } from './postgres-store.js';
