import { ours, PEERS } from '../contestants/index.mjs';
import { contended } from '../scenarios/contended.mjs';
import { ms, rates, runsOf } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';

export const title = 'One key at ten times its capacity';

const LOAD = { processes: 3, callers: 10, holdMs: 20 };
const OVERLOAD = 10;
const WAIT_MS = 1_000;
const PERMITS = 2;
/** The runs at capacity, and again under overload. Each has a new key. */
const RUNS = 3;
const ROWS = [
  ...[undefined, PERMITS].flatMap((permits) => [
    { name: 'redis-semaphore', contestant: PEERS['redis-semaphore'], permits },
    { name: 'ours, redis', contestant: ours('redis'), permits },
  ]),
  ...['postgres', 'mysql', 'etcd', 'zookeeper'].map((store) => ({
    name: `ours, ${store}`,
    contestant: ours(store),
    permits: PERMITS,
  })),
];

export async function run(context) {
  const start = contended({ ...LOAD, durationMs: context.quick ? 500 : 2_000 });
  const runs = context.quick ? 1 : RUNS;
  const rows = [];
  for (const { name, contestant, permits } of ROWS) {
    for (const { roundTrip, urls } of context.networks) {
      const runner = await start(contestant, { ...context, ...urls });
      await runner.warmUp();
      const [turn] = runner.phases;
      const capacity = [];
      while (capacity.length < runs) capacity.push((await turn(permits)).rate);
      const arrivals = { perSecond: OVERLOAD * median(capacity), waitMs: WAIT_MS };
      const overloaded = [];
      while (overloaded.length < runs) overloaded.push((await turn(permits, arrivals)).rate);
      await runner.stop();
      rows.push({ name, permits, roundTrip, capacity, overloaded });
    }
  }
  return rows;
}

export const print = (rows, render) =>
  render(
    [
      `${LOAD.processes} processes, held ${LOAD.holdMs} ms`,
      'lock',
      'round trip',
      `capacity, holds/s (${runsOf(rows[0].capacity)})`,
      `at ${OVERLOAD} × capacity, holds/s (${runsOf(rows[0].overloaded)})`,
    ],
    rows.map(({ name, permits, roundTrip, capacity, overloaded }) => [
      name,
      permits ? `${permits} permits` : 'mutex',
      ms(roundTrip),
      rates(capacity),
      rates(overloaded),
    ]),
  );
