// The stores that people write for `@nestjs/locks`: a lease with a fencing token. A caller who is refused tries again after a backoff.
import { Redis } from 'ioredis';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { COMPARE_AND_DELETE, SET_AND_COUNT, TTL } from './bare-redis.mjs';

/** ms: the defaults of `@nestjs/locks`. */
const FIRST_BACKOFF = 50;
const LONGEST_BACKOFF = 1_000;

export async function polledRedis({ redisUrl }) {
  const client = new Redis(redisUrl);
  const take = await client.script('LOAD', SET_AND_COUNT);
  const release = await client.script('LOAD', COMPARE_AND_DELETE);
  return withBackoff({
    take: async (key, owner) => (await client.evalsha(take, 2, `polled:${key}`, 'polled-fence', owner, TTL)) !== null,
    release: (key, owner) => client.evalsha(release, 1, `polled:${key}`, owner),
    close: () => client.quit(),
  });
}

export async function polledPostgres({ postgresUrl }) {
  const pool = new pg.Pool({ connectionString: postgresUrl });
  // Processes start at the same time, and IF NOT EXISTS alone fails then.
  await pool.query(`SELECT pg_advisory_xact_lock(1);
    CREATE TABLE IF NOT EXISTS polled_lock (key text PRIMARY KEY, owner text, fence bigint, expires_at timestamptz)`);
  const take = {
    name: 'polled-take',
    text: `INSERT INTO polled_lock VALUES ($1, $2, 1, clock_timestamp() + interval '${TTL} ms')
      ON CONFLICT (key) DO UPDATE SET owner = excluded.owner, fence = polled_lock.fence + 1, expires_at = excluded.expires_at
      WHERE polled_lock.expires_at <= clock_timestamp() RETURNING fence`,
  };
  // The row stays, because it has the token.
  const release = {
    name: 'polled-release',
    text: "UPDATE polled_lock SET expires_at = '-infinity' WHERE key = $1 AND owner = $2",
  };
  return withBackoff({
    take: async (...values) => (await pool.query({ ...take, values })).rowCount === 1,
    release: (...values) => pool.query({ ...release, values }),
    close: () => pool.end(),
  });
}

function withBackoff({ take, release, close }) {
  return {
    async withLock(key, body) {
      const owner = randomUUID();
      for (let tries = 0; !(await take(key, owner)); tries += 1) {
        await sleep(Math.min(FIRST_BACKOFF * 2 ** tries, LONGEST_BACKOFF) * (0.5 + Math.random() / 2));
      }
      try {
        return await body();
      } finally {
        await release(key, owner);
      }
    },
    close,
  };
}
