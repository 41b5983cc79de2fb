import { Redis } from 'ioredis';
import Redlock from 'redlock';
import { POLL, TTL } from './settings.mjs';

const nameOf = (key) => `redlock:${key}`;

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const locks = new Redlock([client], { retryCount: -1, retryDelay: POLL, retryJitter: 5 });
  return {
    async withLock(key, body) {
      const lock = await locks.lock(Array.isArray(key) ? key.map(nameOf) : nameOf(key), TTL);
      try {
        return await body();
      } finally {
        await lock.unlock();
      }
    },
    close: () => client.quit(),
  };
}
