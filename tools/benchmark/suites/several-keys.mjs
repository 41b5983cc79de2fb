import { table } from '../../shared/table.mjs';
import { times } from '../support/format.mjs';
import { onEachNetwork } from '../support/round-trip.mjs';
import { atMost } from '../support/target.mjs';
import { uncontended } from '../support/uncontended.mjs';

export const title = 'Several free keys in one call';
export const oneCaller = true;

const KEYS = 10;
const TARGET = 1.5;
const NAMES = ['ours (redis)', 'ours (postgres)', 'ours (mysql)', 'ours (etcd)', 'ours (zookeeper)'];

export async function run(context) {
  const rows = [];
  for (const [name, network] of onEachNetwork(NAMES, context.networks)) {
    const timing = { rounds: 5, turnMs: 100, warmUpMs: 300 };
    const [one, several] = await uncontended([name, `${name} × ${KEYS}`], { ...context, ...network }, timing);
    const [oneKey, severalKeys] = [one, several].map(({ microseconds }) => microseconds / 1_000);
    rows.push({ name, roundTrip: network.roundTrip, oneKey, severalKeys, ratio: several.ratio });
  }
  return { rows };
}

export const print = ({ rows }, render = table) =>
  render(
    ['acquire and release', 'round trip', 'one key', `${KEYS} keys`, 'time to one key', 'target'],
    rows.map(({ name, roundTrip, oneKey, severalKeys, ratio }) => [
      name,
      `${roundTrip} ms`,
      `${oneKey.toFixed(1)} ms`,
      `${severalKeys.toFixed(1)} ms`,
      times(ratio),
      roundTrip > 0 ? atMost(TARGET, ratio) : '',
    ]),
  );
