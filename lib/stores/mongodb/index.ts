export type { MongodbOptions } from './mongodb-options.js';
export { mongodbRecords } from './mongodb-records.js';
export { mongodbStore } from './mongodb-store.js';
