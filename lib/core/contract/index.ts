export * from '../../utils/clock.js';
export * from './lease-deadline.js';
export * from './store.contract.js';
export * from './record.contract.js';
export * from './store-use.js';
