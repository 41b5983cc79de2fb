import { bare, ours } from '../contestants/index.mjs';
import { freeKeys, IN_FLIGHT } from '../scenarios/free-keys.mjs';
import { ratio, roundTripOf, us } from '../support/format.mjs';
import { byNetwork, contextOf } from '../support/networks.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Other stores: free keys, compared with bare commands';

/** A complete warm-up would take minutes on the stores that wait for a disk. */
const maxWarmUpMs = 1_500;
const FAST = freeKeys({ maxWarmUpMs });
const SLOW = freeKeys({ maxWarmUpMs, oneCallerMs: 50, inFlightMs: 120 });
const SCENARIOS = {
  redlock: FAST,
  postgres: SLOW,
  mysql: SLOW,
  mongodb: SLOW,
  sqlite: FAST,
  etcd: SLOW,
  zookeeper: SLOW,
};

export async function run(context) {
  const rows = [];
  for (const [store, scenario] of Object.entries(SCENARIOS)) {
    const contestants = { bare: bare(store), ours: ours(store) };
    const networks = await runTrials(scenario, contestants, contextOf(store, context), { trials: 3, rounds: 3 });
    rows.push(...networks.map((network) => ({ store, ...network })));
  }
  return byNetwork(rows, context);
}

export function print(rows, render) {
  const table = (heading, metric) =>
    render(
      [`${heading}, time per lock`, 'round trip', 'ours', 'bare commands', 'ratio'],
      rows.map(({ store, roundTrip, samples }) => [
        store,
        roundTripOf(roundTrip),
        us(median(samples.ours[metric])),
        us(median(samples.bare[metric])),
        ratio(samples.ours[metric], samples.bare[metric]),
      ]),
    );
  return [table('one caller', 'oneCallerUs'), table(`${IN_FLIGHT} in flight`, 'inFlightUs')].join('\n\n');
}
