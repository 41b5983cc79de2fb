import { Redis } from 'ioredis';
import { randomBytes } from 'node:crypto';
import { queueArgument } from '../../../dist/esm/stores/redis/redis.queue.js';
import { acquireScript, releaseScript } from '../../../dist/esm/stores/redis/redis.scripts.js';

export const TTL = 30_000;
export const COMPARE_AND_DELETE = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0";
const QUEUE = queueArgument({
  channelId: 'ab'.repeat(16),
  claimTtl: 5_000,
  queueTtl: 5_000,
  counted: true,
  wake: 'bare:wake:',
});
export const SET_AND_COUNT =
  "return redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2], 'nx') and redis.call('incr', KEYS[2])";

/** The least that a lock on Redis can do: SET NX PX, and a script that compares and deletes. It cannot wait. */
export const bareRedis = pairOf((client) => (name, owner) => client.set(name, owner, 'PX', TTL, 'NX'));

/** The same with a fencing token. */
export const fencedRedis = pairOf(async (client) => {
  const sha = await client.script('LOAD', SET_AND_COUNT);
  return (name, owner) => client.evalsha(sha, 2, name, 'bare-fence', owner, TTL);
});

/** What our store sends, by itself: its token also grows when a replica takes over that has missed some, and nobody goes before those who wait. */
export const scriptsOfOurs = pairOf(
  async (client) => {
    const sha = await client.script('LOAD', acquireScript.source);
    return async (name, owner) => {
      const keys = [name, `${name}:queue`, 'bare-clock'];
      const reply = await client.evalsha(sha, 3, ...keys, `${owner}:${QUEUE}`, TTL, 'bench:1');
      return Array.isArray(reply) ? null : reply;
    };
  },
  async (client) => {
    const sha = await client.script('LOAD', releaseScript.source);
    return (name, owner) => client.evalsha(sha, 2, name, `${name}:queue`, `${owner}:${QUEUE}`);
  },
);

/** The least that a hand-off can be: the holder pushes a message to a list, for which the next one waits. One caller in each process. */
export function oneMessage({ redisUrl }) {
  const client = new Redis(redisUrl);
  return {
    async withLock(key, body) {
      // The processes of a run have one parent. An earlier run may have ended while it had the message.
      const name = `message:${process.ppid}:${key}`;
      const isFirst = (await client.set(`${name}:used`, 1, 'NX')) !== null;
      if (!isFirst) await client.blpop(name, 0);
      try {
        return await body();
      } finally {
        await client.rpush(name, 1);
      }
    },
    close: () => client.quit(),
  };
}

async function compareAndDelete(client) {
  const sha = await client.script('LOAD', COMPARE_AND_DELETE);
  return (name, owner) => client.evalsha(sha, 1, name, owner);
}

function pairOf(prepareTake, prepareRelease = compareAndDelete) {
  return async ({ redisUrl }) => {
    const client = new Redis(redisUrl);
    const take = await prepareTake(client);
    const release = await prepareRelease(client);
    return {
      async withLock(key, body) {
        const name = `bare:${key}`;
        const owner = randomBytes(16).toString('hex');
        if ((await take(name, owner)) === null) throw new Error(`${name} is taken`);
        try {
          return await body();
        } finally {
          await release(name, owner);
        }
      },
      close: () => client.quit(),
    };
  };
}
