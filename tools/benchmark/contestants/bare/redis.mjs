import { Redis } from 'ioredis';
import { randomBytes } from 'node:crypto';

export const COMPARE_AND_DELETE = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0";

/** The least that a lock on Redis can do: SET NX PX, and a script that compares and deletes. It cannot wait. */
export default async function ({ redisUrl }) {
  const client = new Redis(redisUrl);
  const sha = await client.script('LOAD', COMPARE_AND_DELETE);

  async function withLock(key, body) {
    const name = `bare:${key}`;
    const owner = randomBytes(16).toString('hex');
    if ((await client.set(name, owner, 'PX', 30_000, 'NX')) === null) throw new Error(`${name} is taken`);
    try {
      return await body();
    } finally {
      await client.evalsha(sha, 1, name, owner);
    }
  }

  /** Claims the tick with SET NX PX. A job with `retries` holds a lock too, but nothing here would retry it. */
  async function runJob(key, { tick, withoutOverlapping, retries }, body) {
    if ((await client.set(`bare:${key}:${tick.getTime()}`, '', 'PX', 90_000, 'NX')) === null) return undefined;
    return withoutOverlapping || retries ? withLock(key, body) : body();
  }

  return { withLock, runJob, close: () => client.quit() };
}
