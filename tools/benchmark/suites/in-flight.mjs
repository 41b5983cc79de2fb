import { table } from '../../shared/table.mjs';
import { times, whole } from '../support/format.mjs';
import { onEachNetwork } from '../support/round-trip.mjs';
import { atLeast } from '../support/target.mjs';
import { uncontended } from '../support/uncontended.mjs';

export const title = 'Many free keys in flight, with durable SQL commits';
export const oneCaller = true;

const IN_FLIGHT = 64;
const POSTGRES_TARGET = 3;
const BASELINES = {
  'ours (redis)': 'bare pair',
  'ours (postgres)': 'bare upsert and delete (postgres)',
  'ours (mysql)': 'bare upsert and delete (mysql)',
};

export async function run(context) {
  const rows = [];
  for (const [name, network] of onEachNetwork(Object.keys(BASELINES), context.networks)) {
    const timing = { rounds: 5, turnMs: 120, warmUpMs: 300, inFlight: IN_FLIGHT };
    const [bare, ours] = await uncontended([BASELINES[name], name], { ...context, ...network }, timing);
    rows.push({
      name,
      roundTrip: network.roundTrip,
      rate: 1e6 / ours.microseconds,
      bareRate: 1e6 / bare.microseconds,
      ratio: 1 / ours.ratio,
    });
  }
  return { rows };
}

export const print = ({ rows }, render = table) =>
  render(
    [`${IN_FLIGHT} in flight`, 'round trip', 'locks/s', 'bare pair, locks/s', 'rate to the bare pair', 'target'],
    rows.map(({ name, roundTrip, rate, bareRate, ratio }) => [
      name,
      `${roundTrip} ms`,
      whole(rate),
      whole(bareRate),
      times(ratio),
      name === 'ours (postgres)' ? atLeast(POSTGRES_TARGET, ratio) : '',
    ]),
  );
