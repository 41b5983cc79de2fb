import { ours, PEERS } from '../contestants/index.mjs';
import { contended } from '../scenarios/contended.mjs';
import { ms } from '../support/format.mjs';
import { byNetwork } from '../support/networks.mjs';

export const title = 'One key at ten times its capacity';

const LOAD = { processes: 3, callers: 10, holdMs: 20 };
const OVERLOAD = 10;
const WAIT_MS = 1_000;
const PERMITS = 2;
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
  const rows = [];
  for (const { name, contestant, permits } of ROWS) {
    const runner = await start(contestant, context);
    await runner.warmUp();
    const [turn] = runner.phases;
    for (const [network, { roundTrip }] of context.networks.entries()) {
      const { rate: capacity } = await turn(network, permits);
      const { rate: overloaded } = await turn(network, permits, { perSecond: OVERLOAD * capacity, waitMs: WAIT_MS });
      rows.push({ name, permits, roundTrip, capacity, overloaded });
    }
    await runner.stop();
  }
  return byNetwork(rows, context);
}

export const print = (rows, render) =>
  render(
    [
      `${LOAD.processes} processes, held ${LOAD.holdMs} ms`,
      'lock',
      'round trip',
      'capacity, holds/s',
      `at ${OVERLOAD} × capacity, holds/s`,
    ],
    rows.map(({ name, permits, roundTrip, capacity, overloaded }) => [
      name,
      permits ? `${permits} permits` : 'mutex',
      ms(roundTrip),
      Math.round(capacity),
      Math.round(overloaded),
    ]),
  );
