import { Verrou } from '@verrou/core';
import { redisStore } from '@verrou/core/drivers/redis';
import { Redis } from 'ioredis';
import { POLL, TTL } from './settings.mjs';

export default async function ({ redisUrl }, { clientOptions }) {
  const client = new Redis(redisUrl, clientOptions);
  const locks = new Verrou({ default: 'redis', stores: { redis: { driver: redisStore({ connection: client }) } } });
  return {
    async withLock(key, body) {
      const lock = locks.createLock(`verrou:${key}`, TTL);
      if (!(await lock.acquire({ retry: { delay: POLL } }))) throw new Error(`verrou did not get ${key}`);
      try {
        return await body();
      } finally {
        await lock.release();
      }
    },
    close: () => client.quit(),
  };
}
