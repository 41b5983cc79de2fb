/** The polling interval of every peer, in ms. It is the default of redis-semaphore; the others poll less often. */
export const POLL = 10;
export const TTL = 30_000;
