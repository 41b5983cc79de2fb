import { Redis } from 'ioredis';
import { createLock, IoredisAdapter } from 'redlock-universal';
import { ATTEMPTS, POLL, TTL } from './settings.mjs';

/** Its own module for Nest, nestjs-redlock-universal, calls this as well. */
export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const options = { adapter: new IoredisAdapter(client), ttl: TTL, retryAttempts: ATTEMPTS, retryDelay: POLL };
  return {
    withLock: (key, body) => createLock({ ...options, key: `universal:${key}` }).using(body),
    close: () => client.quit(),
  };
}
