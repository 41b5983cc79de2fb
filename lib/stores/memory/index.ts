export { memoryStore, type MemoryStoreOptions } from './memory-store.js';
export { memoryRecords, type MemoryRecordsOptions } from './memory-records.js';
