import { Redis } from 'ioredis';
import { randomBytes } from 'node:crypto';
import { redlockUrls } from '../connections.mjs';
import { COMPARE_AND_DELETE } from './redis.mjs';

/**
 * The least that a quorum can do: SET NX PX on all nodes, then compare and delete on all, each time until all have
 * answered.
 */
export default async function (context) {
  const clients = redlockUrls(context).map((url) => new Redis(url));
  const [sha] = await Promise.all(clients.map((client) => client.script('LOAD', COMPARE_AND_DELETE)));
  return {
    async withLock(key, body) {
      const name = `bare:${key}`;
      const token = randomBytes(16).toString('hex');
      await Promise.all(clients.map((client) => client.set(name, token, 'PX', 30_000, 'NX')));
      try {
        return await body();
      } finally {
        await Promise.all(clients.map((client) => client.evalsha(sha, 1, name, token)));
      }
    },
    close: () => Promise.all(clients.map((client) => client.quit())),
  };
}
