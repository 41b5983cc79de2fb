export type { PgClient, PgConfig, PgPool, PgQuery, PgResult } from './postgres-client.js';
export type { PoolOwner } from '../../../sql/executor.js';
export type { PostgresMode, PostgresStoreOptions } from './postgres-options.js';
export type { SchemaFeature } from '../../../sql/tables/declaration.js';
export { postgresSchema, type SchemaOptions } from '../../../sql/tables/schema.js';
export { postgresStore } from './postgres-store.js';
export { postgresRecords, type PostgresRecordsOptions } from './postgres-records.js';
