import { Redis } from 'ioredis';
import { Mutex, Semaphore } from 'redis-semaphore';
import { POLL, TTL } from './settings.mjs';

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  return {
    async withLock(key, body, { permits } = {}) {
      const options = { lockTimeout: TTL, acquireTimeout: 3_600_000, retryInterval: POLL };
      const lock = permits ? new Semaphore(client, key, permits, options) : new Mutex(client, key, options);
      await lock.acquire();
      try {
        return await body();
      } finally {
        await lock.release();
      }
    },
    close: () => client.quit(),
  };
}
