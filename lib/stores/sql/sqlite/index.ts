export type { PoolOwner } from '../../../sql-access/executor.js';
export type { SchemaFeature } from '../../../sql-access/tables/declaration.js';
export { sqliteSchema, type SchemaOptions } from '../../../sql-access/tables/schema.js';
export type { SqliteDatabase, SqliteDriver } from './sqlite-driver.js';
export type { SqliteStoreOptions } from './sqlite-options.js';
export { sqliteRecords, type SqliteRecordsOptions } from './sqlite-records.js';
export { sqliteStore } from './sqlite-store.js';
