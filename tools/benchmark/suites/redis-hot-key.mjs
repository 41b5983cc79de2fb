import { REDIS_LOCKS } from '../contestants/redis-locks.mjs';
import { hotKey, overlapsOf } from '../support/hot-key.mjs';

export { printHotKey as print } from '../support/hot-key.table.mjs';

export const title = 'Redis: one hot key';

const [ours, ...others] = REDIS_LOCKS;
const all = [ours, 'ours, handOff.max: 0', ...others, 'key polled with backoff'];
/** Ours, and those that the widest used and the fastest of the others are. */
const names = ['ours', 'redis-semaphore', 'redlock 4', '@verrou/core'];
// A waiter's turn comes again after `waiters × hold`: some of these must fit in.
const loads = {
  '4 processes × 10, held 2 ms': { waiters: 10, hold: 2, seconds: 3, names: all },
  '4 × 10, 0 ms': { waiters: 10, hold: 0, seconds: 1.5 },
  '4 × 10, 20 ms': { waiters: 10, hold: 20, seconds: 3 },
  '4 × 25, 0 ms': { waiters: 25, hold: 0, seconds: 1.5 },
  '4 × 25, 2 ms': { waiters: 25, hold: 2, seconds: 2 },
  '4 × 25, 20 ms': { waiters: 25, hold: 20, seconds: 6 },
};
for (const load of Object.values(loads)) load.names ??= names;

export async function run(context) {
  const alone = { '1 process × 100, held 0 ms': { waiters: 100, hold: 0, seconds: 1.5 } };
  const results = {
    ...(await hotKey(all, context, { processes: 4, loads })),
    ...(await hotKey(names, context, { processes: 1, loads: alone })),
  };
  return { loads: results, problems: overlapsOf(results, 'Redis') };
}
