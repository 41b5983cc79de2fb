import { ours, PEERS } from '../contestants/index.mjs';
import { contended, describeLoad } from '../scenarios/contended.mjs';
import { ms, rates, runsOf } from '../support/format.mjs';

export const title = 'Permits, compared with a mutex';

const LOAD = { processes: 4, callers: 5, holdMs: 10 };
const PERMITS = 5;
/**
 * Each trial has new processes, and one run as a mutex. It has several `runs` with permits, because the callers can
 * settle at another rate on each new key. Both numbers are odd, so that a median is never the mean of two such rates.
 */
const PLAN = { trials: 3, runs: 3 };
const QUICK = { trials: 1, runs: 1 };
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
  const { trials, runs } = context.quick ? QUICK : PLAN;
  const rows = ROWS.flatMap((row) =>
    context.networks
      // SQLite has no network, and without a round trip a hand-off makes little difference.
      .filter(({ roundTrip }) => (roundTrip > 0 ? row.contestant.store !== 'sqlite' : !row.spreadMs))
      .map((network) => ({ ...row, ...network, mutex: [], permits: [] })),
  );
  // The trials of a row are far apart, so that a change in the machine's speed affects all rows alike.
  for (let trial = 0; trial < trials; trial += 1) {
    for (const { contestant, spreadMs, urls, mutex, permits } of rows) {
      const start = contended({ ...LOAD, spreadMs, durationMs: context.quick ? 300 : 1_000 });
      const runner = await start(contestant, { ...context, ...urls });
      await runner.warmUp();
      const [turn] = runner.phases;
      mutex.push((await turn()).rate);
      for (let count = 0; count < runs; count += 1) permits.push((await turn(PERMITS)).rate);
      await runner.stop();
    }
  }
  return rows.map(({ name, roundTrip, mutex, permits }) => ({ name, roundTrip, mutex, permits }));
}

export const print = (rows, render) =>
  render(
    [
      describeLoad(LOAD),
      'round trip',
      `mutex, holds/s (${runsOf(rows[0].mutex)})`,
      `${PERMITS} permits, holds/s (${runsOf(rows[0].permits)})`,
    ],
    rows.map(({ name, roundTrip, mutex, permits }) => [name, ms(roundTrip), rates(mutex), rates(permits)]),
  );
