export type { SchemaFeature } from '../../../sql/tables/declaration.js';
export { mysqlSchema, type SchemaOptions } from '../../../sql/tables/schema.js';
export type { MysqlStoreOptions } from './mysql-options.js';
export { mysqlRecords, type MysqlRecordsOptions } from './mysql-records.js';
export { mysqlStore } from './mysql-store.js';
