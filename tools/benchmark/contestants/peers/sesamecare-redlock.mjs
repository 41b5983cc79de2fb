import { Redlock } from '@sesamecare-oss/redlock';
import { Redis } from 'ioredis';
import { POLL, TTL } from './settings.mjs';

export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const locks = new Redlock([client], { retryCount: -1, retryDelay: POLL, retryJitter: 5 });
  return {
    withLock: (key, body) => locks.using([`sesamecare:${key}`], TTL, body),
    close: () => client.quit(),
  };
}
