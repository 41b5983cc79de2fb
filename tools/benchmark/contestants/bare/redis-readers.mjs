import { Redis } from 'ioredis';
import { randomBytes } from 'node:crypto';

const JOIN = `if redis.call('exists', KEYS[2]) == 1 then return 0 end
redis.call('sadd', KEYS[1], ARGV[1])
return redis.call('pexpire', KEYS[1], 30000)`;

/** The least that a reader can do: a script that joins a set unless a writer has the key, and SREM. It cannot wait. */
export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const sha = await client.script('LOAD', JOIN);
  return {
    async withLock(key, body) {
      const [readers, writer] = [`bare:${key}:readers`, `bare:${key}`];
      const owner = randomBytes(16).toString('hex');
      if ((await client.evalsha(sha, 2, readers, writer, owner)) === 0) throw new Error(`${writer} is taken`);
      try {
        return await body();
      } finally {
        await client.srem(readers, owner);
      }
    },
    close: () => client.quit(),
  };
}
