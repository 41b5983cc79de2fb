/** The polling interval of every peer, in ms. It is the default of redis-semaphore; the others poll less often. */
export const POLL = 10;
export const TTL = 30_000;
/** How long an idempotency record is kept on Redis, in ms. With the default of a day, the records would pile up. */
export const RETAIN = 30_000;
