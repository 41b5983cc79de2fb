import { Redis } from 'ioredis';
import { createRequire } from 'node:module';
import { POLL, TTL } from './settings.mjs';

// Its ES module is not one that Node accepts.
const { default: Redlock } = createRequire(import.meta.url)('redlock-5');

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const locks = new Redlock([client], { retryCount: -1, retryDelay: POLL, retryJitter: 5 });
  return {
    withLock: (key, body) => locks.using([`redlock-5:${key}`], TTL, body),
    close: () => client.quit(),
  };
}
