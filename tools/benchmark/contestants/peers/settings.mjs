/**
 * All of them poll: every 10 ms here, as redis-semaphore does by itself, instead of the 100 to 250 ms that others begin
 * with.
 */
export const POLL = 10;
export const TTL = 30_000;
/** For those that count their attempts instead of waiting for ever. */
export const ATTEMPTS = 1_000_000;
