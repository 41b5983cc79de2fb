/**
 * Returns the time until which a lease is certainly valid, on the same clock as `start`. As in the Redlock algorithm,
 * it subtracts 1% of the ttl for clock drift and 2 ms for timer resolution.
 *
 * @param start the time at which the request that acquired or renewed the lease was sent, not when its reply arrived
 * @param ttl the lease time in milliseconds
 * @see https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
 */
export function leaseDeadline(start: number, ttl: number): number {
  return start + ttl - (ttl * 0.01 + 2);
}
