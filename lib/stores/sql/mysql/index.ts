export type { PoolOwner } from '../../../sql/executor.js';
export type { SchemaFeature } from '../../../sql/tables/declaration.js';
export { mysqlSchema, type SchemaOptions } from '../../../sql/tables/schema.js';
export type { MysqlPool } from './mysql-driver.js';
export type { MysqlStoreOptions } from './mysql-options.js';
export { mysqlRecords, type MysqlRecordsOptions } from './mysql-records.js';
export { mysqlStore } from './mysql-store.js';
