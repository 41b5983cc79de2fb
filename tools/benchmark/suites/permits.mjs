import { ours, PEERS } from '../contestants/index.mjs';
import { contended, describeLoad } from '../scenarios/contended.mjs';
import { ms, rates, roundTripOf, runsOf } from '../support/format.mjs';
import { byNetwork, contextOf } from '../support/networks.mjs';

export const title = 'Permits, compared with a mutex';

const LOAD = { processes: 4, callers: 5, holdMs: 10 };
const PERMITS = 5;
/**
 * Each trial has new processes and keys, on which the callers can settle at another rate. The number is odd, so that a
 * median is never the mean of two such rates.
 */
const TRIALS = 3;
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

/** With a short round trip, a hand-off makes little difference. So uneven holds run only on the last network. */
const setUpOf = ({ contestant, spreadMs }, context) =>
  spreadMs ? { ...context, networks: context.networks.slice(-1) } : contextOf(contestant.store, context);

export async function run(context) {
  const entries = ROWS.map((row) => {
    const setUp = setUpOf(row, context);
    const results = setUp.networks.map(({ roundTrip }) => ({ name: row.name, roundTrip, mutex: [], permits: [] }));
    return { ...row, setUp, results };
  });
  // The trials of a row are far apart, so that a change in the machine's speed affects all rows alike.
  for (let trial = 0; trial < (context.quick ? 1 : TRIALS); trial += 1) {
    for (const { contestant, spreadMs, setUp, results } of entries) {
      const start = contended({ ...LOAD, spreadMs, durationMs: context.quick ? 300 : 1_000 });
      const runner = await start(contestant, setUp);
      await runner.warmUp();
      const [turn] = runner.phases;
      for (const [network, { mutex, permits }] of results.entries()) {
        mutex.push((await turn(network)).rate);
        permits.push((await turn(network, PERMITS)).rate);
      }
      await runner.stop();
    }
  }
  return byNetwork(
    entries.flatMap(({ results }) => results),
    context,
  );
}

export const print = (rows, render) =>
  render(
    [
      describeLoad(LOAD),
      'round trip',
      `mutex, holds/s (${runsOf(rows[0].mutex)})`,
      `${PERMITS} permits, holds/s (${runsOf(rows[0].permits)})`,
    ],
    rows.map(({ name, roundTrip, mutex, permits }) => [name, roundTripOf(roundTrip), rates(mutex), rates(permits)]),
  );
