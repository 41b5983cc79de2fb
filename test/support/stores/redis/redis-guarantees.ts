import type { StoreGuarantees } from '../../../../lib/core/contract/index.js';

/** What the Redis store must declare. It repeats the store's own constant, so that a change to that fails a test. */
export const REDIS_GUARANTEES: StoreGuarantees = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
};
