export * from '../../utils/clock.js';
export * from './lock-store.js';
export * from './record-store.js';
export * from './store-use.js';
