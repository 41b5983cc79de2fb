import { Duration, Effect, ManagedRuntime } from 'effect';
import { DistributedSemaphore, RedisBacking } from 'effect-distributed-lock';
import { Redis } from 'ioredis';
import { POLL, TTL } from './settings.mjs';

/** The one other that is woken by a message when a lock is free. */
export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const runtime = ManagedRuntime.make(RedisBacking.layer(client, { keyPrefix: 'effect:' }));
  const options = { limit: 1, ttl: Duration.millis(TTL), acquireRetryInterval: Duration.millis(POLL) };
  return {
    withLock: (key, body) =>
      runtime.runPromise(
        Effect.flatMap(DistributedSemaphore.make(key, options), (lock) => lock.withPermits(1)(Effect.promise(body))),
      ),
    async close() {
      await runtime.dispose();
      await client.quit();
    },
  };
}
