import { bare, ours } from '../contestants/index.mjs';
import { freeKeys, IN_FLIGHT } from '../scenarios/free-keys.mjs';
import { ratio, us } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Other stores: free keys, compared with bare commands';

/** A complete warm-up would take minutes on the stores that wait for a disk. */
const maxWarmUpMs = 1_500;
const FAST = freeKeys({ maxWarmUpMs });
const SLOW = freeKeys({ maxWarmUpMs, oneCallerCalls: 30, inFlightCalls: 4 * IN_FLIGHT });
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
  const stores = {};
  for (const [store, scenario] of Object.entries(SCENARIOS)) {
    const contestants = { bare: bare(store), ours: ours(store) };
    stores[store] = await runTrials(scenario, contestants, context, { trials: 3, rounds: 5 });
  }
  return stores;
}

export function print(stores, render) {
  const table = (heading, metric) =>
    render(
      [`${heading}, time per lock`, 'ours', 'bare commands', 'ratio'],
      Object.entries(stores).map(([store, samples]) => [
        store,
        us(median(samples.ours[metric])),
        us(median(samples.bare[metric])),
        ratio(samples.ours[metric], samples.bare[metric]),
      ]),
    );
  return [table('one caller', 'oneCallerUs'), table(`${IN_FLIGHT} in flight`, 'inFlightUs')].join('\n\n');
}
