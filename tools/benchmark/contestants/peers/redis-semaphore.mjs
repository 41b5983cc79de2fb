import { Redis } from 'ioredis';
import { Mutex, Semaphore, TimeoutError } from 'redis-semaphore';
import { POLL, TTL } from './settings.mjs';

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  return {
    async withLock(key, body, { permits, wait = Infinity } = {}) {
      const options = { lockTimeout: TTL, acquireTimeout: Math.min(wait, 3_600_000), retryInterval: POLL };
      const lock = permits ? new Semaphore(client, key, permits, options) : new Mutex(client, key, options);
      await lock.acquire();
      try {
        return await body();
      } finally {
        await lock.release();
      }
    },
    isTimeout: (error) => error instanceof TimeoutError,
    close: () => client.quit(),
  };
}
