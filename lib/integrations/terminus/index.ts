export { LockHealthIndicator } from './lock-health-indicator.js';
export type { LockHealth, LockHealthOptions, LockStoreHealth } from './lock-health-indicator.js';
