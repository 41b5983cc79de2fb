import { table } from '../../shared/table.mjs';
import { failed, rateOf, Workers } from '../support/contended.mjs';
import { times, whole } from '../support/format.mjs';
import { onEachNetwork } from '../support/round-trip.mjs';
import { atLeast } from '../support/target.mjs';

export const title = 'Overload: twice the calls that one key can serve';

const PROCESSES = 4;
const HOLD = 10;
const WAIT = 500;
/** Enough callers to keep the key busy and to use every local hand-off. They never time out. */
const SATURATION = { callers: 20, hold: HOLD };
const TARGET = 0.9;
const NAMES = ['ours (redis)', 'ours (postgres)'];

export async function run(context) {
  const counted = context.quick ? 300 : 1_200;
  const workers = new Workers(PROCESSES);
  const measure = async (load, settling) => {
    const calls = (await workers.run(load, settling + counted)).flat();
    return { calls, rate: rateOf(calls, settling, settling + counted) };
  };
  const rows = [];
  for (const [name, network] of onEachNetwork(NAMES, context.networks)) {
    await workers.open(name, { ...context, ...network });
    const { rate: peak } = await measure(SATURATION, 200);
    // At twice the peak, calls begin to time out after twice their wait. Only the time after that counts.
    const overload = { perSecond: (2 * peak) / PROCESSES, hold: HOLD, options: { wait: WAIT } };
    const { calls, rate } = await measure(overload, 2 * WAIT);
    const otherErrors = failed(calls).filter(({ error }) => error !== 'LOCK_CONTENDED').length;
    rows.push({ name, roundTrip: network.roundTrip, peak, completed: rate, otherErrors });
  }
  await workers.stop();
  return { rows, problems: workers.problems };
}

export const print = ({ rows }, render = table) =>
  render(
    [
      `${PROCESSES} processes, held ${HOLD} ms, wait: ${WAIT} ms`,
      ...['round trip', 'peak, calls/s', 'completed at twice the peak', 'rate to the peak', 'target', 'other errors'],
    ],
    rows.map(({ name, roundTrip, peak, completed, otherErrors }) => [
      name,
      `${roundTrip} ms`,
      whole(peak),
      whole(completed),
      times(completed / peak),
      atLeast(TARGET, completed / peak),
      otherErrors,
    ]),
  );
