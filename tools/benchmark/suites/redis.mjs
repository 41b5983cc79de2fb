import { table } from '../../shared/table.mjs';
import { REDIS_LOCKS } from '../contestants/redis-locks.mjs';
import { times, us, whole } from '../support/format.mjs';
import { uncontended } from '../support/uncontended.mjs';

export const title = 'Redis: free keys, compared with other libraries';
export const oneCaller = true;

const NAMES = ['bare pair', ...REDIS_LOCKS];
const IN_FLIGHT = 64;

export async function run(context) {
  const serial = await uncontended(NAMES, context, { rounds: 21, turnMs: 40, warmUpMs: 500 });
  const parallel = await uncontended(NAMES, context, { rounds: 11, turnMs: 80, warmUpMs: 300, inFlight: IN_FLIGHT });
  return { serial, parallel };
}

export const print = ({ serial, parallel }, render = table) =>
  render(
    ['', 'one caller', 'time to the bare pair', `${IN_FLIGHT} in flight, locks/s`, 'rate to the bare pair'],
    serial.map(({ name, microseconds, ratio }, index) => [
      name,
      us(microseconds),
      times(ratio),
      whole(1e6 / parallel[index].microseconds),
      times(1 / parallel[index].ratio),
    ]),
  );

export const chart = ({ parallel }) => ({
  title: `Free keys, ${IN_FLIGHT} in flight: rate to the bare pair (more is better)`,
  bars: parallel.map(({ name, ratio }) => ({ name, value: 1 / ratio, label: times(1 / ratio) })),
});
