import { memoryStore } from 'nestjs-distributed-lock/memory';
import { postgresStore } from 'nestjs-distributed-lock/postgres';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { table } from '../../shared/table.mjs';
import { bareRedis } from '../contestants/bare-redis.mjs';
import { barePostgresRows } from '../contestants/postgres.mjs';
import { locksApp } from '../support/locks-app.mjs';
import { Orders } from '../support/orders.mjs';
import { workOf } from '../support/work-of.mjs';

export const title = 'The path of a free lock: what one call makes in the process';

/** What the server's own client makes of the least that a lock can do: without fencing token, queue, renewal or Nest. */
const BARE = { redis: bareRedis, 'postgres table': barePostgresRows };

export async function run(context) {
  const { redisUrl, postgresUrl } = context;
  const stores = {
    memory: memoryStore(),
    redis: redisStore({ url: redisUrl, prefix: 'bench' }),
    'postgres table': postgresStore({ mode: 'table', connection: postgresUrl }),
  };
  const paths = {};
  for (const [name, store] of Object.entries(stores)) {
    const { app, close } = await locksApp(store, [Orders]);
    const orders = app.get(Orders);
    paths[name] = await workOf((index) => orders.locked(`${index % 100}`));
    await close();
  }
  const bare = {};
  for (const [name, open] of Object.entries(BARE)) {
    const { withLock, close } = await open(context);
    bare[name] = await workOf((index) => withLock(`${index % 100}`, async () => index));
    await close();
  }
  return { paths, bare };
}

export function print({ paths, bare }) {
  const rows = Object.entries(paths).map(([name, { promises, timers, bytes }]) => [
    name,
    promises.toFixed(1),
    timers.toFixed(1),
    kilobytes(bytes),
    bare[name] === undefined ? '–' : kilobytes(bare[name].bytes),
  ]);
  return table(['one decorated call', 'promises', 'timers', 'heap', 'bare commands'], rows);
}

const kilobytes = (bytes) => `${(bytes / 1_000).toFixed(1)} kB`;
