export type { PoolOwner } from '../../../sql/executor.js';
export type { MysqlPool } from './mysql-client.js';
export type { MysqlMode } from './mysql-options.js';
export type { SchemaFeature } from '../../../sql/tables/declaration.js';
export { mysqlSchema, type SchemaOptions } from '../../../sql/tables/schema.js';
export { mysqlStore } from './mysql-store.js';
export type { MysqlStoreOptions } from './mysql-options.js';
export { mysqlRecords, type MysqlRecordsOptions } from './mysql-records.js';
