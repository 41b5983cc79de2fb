import { Redlock } from '@redis-kit/lock';
import { createClient } from 'redis';
import { ATTEMPTS, POLL, TTL } from './settings.mjs';

/** What @nestjs-redis/lock hands out. */
export default async function ({ redisUrl }) {
  const client = createClient({ url: redisUrl });
  await client.connect();
  const locks = new Redlock([client], { maxRetryAttempts: ATTEMPTS, retryDelayMs: POLL, retryJitterMs: 5 });
  return {
    withLock: (key, body) => locks.withLock(`kit:${key}`, TTL, body),
    close: () => client.close(),
  };
}
