import { redisStore } from 'nestjs-distributed-lock/redis';
import { table } from '../../shared/table.mjs';
import { bareRedis } from '../contestants/bare-redis.mjs';
import { figure } from '../support/figure.mjs';
import { times, us } from '../support/format.mjs';
import { oursOn } from '../support/locks-app.mjs';
import { inRounds } from '../support/rounds.mjs';

export const title = 'Redis: does a lock get slower with more keys, waiters or processes?';
export const oneCaller = true;

const AT_ONCE = 1_000;
const NO_HAND_OFF = { handOff: { max: 0 } };

/** `callers(open, size)` sets the case up, and returns one `withLock` for each caller. All callers use the same key. */
const CASES = {
  'other keys held': { sizes: [1, 1_000, 100_000], callers: besideHeldKeys },
  'waiters of one key': { sizes: [1, 10, 1_000], callers: inOneProcess() },
  'waiters of one key, handOff.max: 0': { sizes: [1, 10, 1_000], callers: inOneProcess(NO_HAND_OFF) },
  // Each has its own module and connections, so Redis sees a process.
  'processes in the queue of one key': {
    sizes: [1, 4, 64],
    callers: (open, size) => Promise.all(Array.from({ length: size }, async () => (await open()).withLock)),
  },
};

function inOneProcess(options) {
  return async (open, size) => Array(size).fill((await open(options)).withLock);
}

async function besideHeldKeys(open, size) {
  // The ttl outlasts the measurement: `holds` measures renewal.
  const { locks, withLock, held } = await open({ ttl: '1h' });
  while (held.length < size) {
    const keys = Array.from({ length: Math.min(size, AT_ONCE) }, (_, index) => `held:${held.length + index}`);
    held.push(...(await Promise.all(keys.map((key) => locks.acquire(key)))));
  }
  return [withLock];
}

export async function run(context) {
  const bare = await bareRedis(context);
  const results = {};
  for (const [name, { sizes, callers }] of Object.entries(CASES)) {
    results[name] = {};
    for (const size of sizes) results[name][size] = await measure(context, bare, (open) => callers(open, size));
  }
  await bare.close();
  return { results };
}

/** Sizes run one after the other, so each is compared with the bare pair of its own rounds. */
async function measure({ redisUrl, quick }, bare, setUp) {
  const apps = [];
  const callers = await setUp(async (options) => {
    const app = { ...(await oursOn(redisStore({ url: redisUrl, prefix: 'scale' }), options)), held: [] };
    apps.push(app);
    return app;
  });
  const taken = await inRounds(
    { bare: shareOut([bare.withLock]), ours: shareOut(callers) },
    { rounds: quick ? 1 : 5, calls: 3_000, warmUp: 1 },
  );
  for (const { held, close } of apps) {
    while (held.length > 0) await Promise.all(held.splice(-AT_ONCE).map((lock) => lock.release()));
    await close();
  }
  const ratios = taken.ours.map((time, round) => time / taken.bare[round]);
  return { microseconds: figure(taken.ours, 'µs'), ratio: figure(ratios, '×') };
}

/** The callers make so many calls together. */
const shareOut = (callers) => (calls) =>
  Promise.all(
    callers.map(async (withLock) => {
      while (calls-- > 0) await withLock('key', async () => undefined);
    }),
  );

export const HEAD = ['', 'how many', 'one lock takes', 'to the bare pair'];

export const rowsOf = ({ results }) =>
  Object.entries(results).flatMap(([name, sizes]) =>
    Object.entries(sizes).map(([size, { microseconds, ratio }], index) => [
      index === 0 ? name : '',
      Number(size).toLocaleString('en'),
      us(microseconds.median),
      times(ratio.median),
    ]),
  );

export const print = (result) => table(HEAD, rowsOf(result));
