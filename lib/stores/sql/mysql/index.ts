export type { PoolOwner } from '../../../sql-access/executor.js';
export type { SchemaFeature } from '../../../sql-access/tables/declaration.js';
export { mysqlSchema, type SchemaOptions } from '../../../sql-access/tables/schema.js';
export type { MysqlPool } from './mysql-driver.js';
export type { MysqlStoreOptions } from './mysql-options.js';
export { mysqlRecords, type MysqlRecordsOptions } from './mysql-records.js';
export { mysqlStore } from './mysql-store.js';
