import { table } from '../../shared/table.mjs';
import { REDIS_LOCKS } from '../contestants/redis-locks.mjs';
import { failed, rateOf, waitsOf, Workers } from '../support/contended.mjs';
import { ms, whole } from '../support/format.mjs';
import { quantile } from '../support/statistics.mjs';

export const title = 'Redis: one hot key, compared with other libraries';

const PROCESSES = 4;
const LOAD = { callers: 10, hold: 2 };
const [OURS, ...PEERS] = REDIS_LOCKS;
const ON_LOOPBACK = [OURS, 'ours (redis, handOff.max: 0)', ...PEERS];
/** All peers poll, so one represents them on a network. */
const ON_A_NETWORK = [OURS, 'redis-semaphore'];

export async function run(context) {
  const duration = context.quick ? 200 : 2_000;
  const workers = new Workers(PROCESSES);
  const rows = [];
  for (const network of context.networks) {
    for (const name of network.roundTrip === 0 ? ON_LOOPBACK : ON_A_NETWORK) {
      await workers.open(name, { ...context, ...network });
      const calls = (await workers.run(LOAD, duration)).flat();
      const waits = waitsOf(calls);
      rows.push({
        name,
        roundTrip: network.roundTrip,
        rate: rateOf(calls, 0, duration),
        waitMs: { p50: quantile(waits, 0.5), p99: quantile(waits, 0.99), max: quantile(waits, 1) },
        failed: failed(calls).length,
      });
    }
  }
  await workers.stop();
  return { rows, problems: workers.problems };
}

export const print = ({ rows }, render = table) =>
  render(
    [
      `${PROCESSES} processes × ${LOAD.callers} callers, held ${LOAD.hold} ms`,
      ...['round trip', 'holds/s', 'wait p50', 'wait p99', 'longest wait', 'failed'],
    ],
    rows.map(({ name, roundTrip, rate, waitMs, failed }) => [
      name,
      `${roundTrip} ms`,
      whole(rate),
      ms(waitMs.p50),
      ms(waitMs.p99),
      ms(waitMs.max),
      failed,
    ]),
  );

export const chart = ({ rows }) => ({
  title: `One hot key, round trip of ${rows[0].roundTrip} ms: wait p99 (less is better)`,
  bars: rows
    .filter(({ roundTrip }) => roundTrip === rows[0].roundTrip)
    .map(({ name, waitMs }) => ({ name, value: waitMs.p99, label: ms(waitMs.p99) })),
});
