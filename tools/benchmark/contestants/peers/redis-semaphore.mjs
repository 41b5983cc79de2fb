import { Redis } from 'ioredis';
import { Mutex } from 'redis-semaphore';
import { POLL, TTL } from './settings.mjs';

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  return {
    async withLock(key, body) {
      const mutex = new Mutex(client, key, { lockTimeout: TTL, acquireTimeout: 3_600_000, retryInterval: POLL });
      await mutex.acquire();
      try {
        return await body();
      } finally {
        await mutex.release();
      }
    },
    close: () => client.quit(),
  };
}
