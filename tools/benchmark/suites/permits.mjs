import { ours, PEERS } from '../contestants/index.mjs';
import { contended, describeLoad } from '../scenarios/contended.mjs';
import { ms, rates } from '../support/format.mjs';

export const title = 'Permits, compared with a mutex';

const LOAD = { processes: 4, callers: 5, holdMs: 10 };
const PERMITS = 5;
/** Each run has a new key, on which the callers can settle at another rate. A mutex varies little, and has one run. */
const RUNS = 5;
const STORES = ['redis', 'postgres', 'mysql', 'sqlite', 'etcd', 'zookeeper'];
/** Holds of equal length can all end together, which leaves no waiter in their process for a hand-off. */
const SPREAD_MS = 9;
const UNEVEN = `held ${LOAD.holdMs - SPREAD_MS}–${ms(LOAD.holdMs + SPREAD_MS)}`;
const ROWS = [
  { name: 'redis-semaphore', contestant: PEERS['redis-semaphore'] },
  ...STORES.map((store) => ({ name: `ours, ${store}`, contestant: ours(store) })),
  { name: `redis-semaphore, ${UNEVEN}`, contestant: PEERS['redis-semaphore'], spreadMs: SPREAD_MS },
  { name: `ours, redis, ${UNEVEN}`, contestant: ours('redis'), spreadMs: SPREAD_MS },
];

export async function run(context) {
  const rows = [];
  for (const { name, contestant, spreadMs } of ROWS) {
    const start = contended({ ...LOAD, spreadMs, durationMs: context.quick ? 300 : 1_000 });
    for (const { roundTrip, urls } of context.networks) {
      // SQLite has no network, and without a round trip a hand-off makes little difference.
      if (roundTrip > 0 ? contestant.store === 'sqlite' : spreadMs) continue;
      const runner = await start(contestant, { ...context, ...urls });
      await runner.warmUp();
      const [turn] = runner.phases;
      const mutex = await turn();
      const permits = [];
      while (permits.length < (context.quick ? 1 : RUNS)) permits.push((await turn(PERMITS)).rate);
      await runner.stop();
      rows.push({ name, roundTrip, mutex: mutex.rate, permits });
    }
  }
  return rows;
}

export const print = (rows, render) =>
  render(
    [describeLoad(LOAD), 'round trip', 'mutex, holds/s', `${PERMITS} permits, holds/s`],
    rows.map(({ name, roundTrip, mutex, permits }) => [name, ms(roundTrip), Math.round(mutex), rates(permits)]),
  );
