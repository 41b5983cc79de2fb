import { ours, PEERS } from '../contestants/index.mjs';
import { contended, describeLoad, HOT_KEY } from '../scenarios/contended.mjs';
import { ms, number, ratio } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: one hot key, compared with other libraries';

const BASELINE = 'redis-semaphore';
const CONTESTANTS = {
  ours: ours('redis'),
  'ours, handOff.max: 0': ours('redis', { moduleOptions: { handOff: { max: 0 } } }),
  ...PEERS,
};

export function run(context) {
  // One long turn, because the end of a turn cuts off the longest waits of polling callers.
  const scenario = contended({ ...HOT_KEY, durationMs: context.quick ? 300 : 2_000 });
  return runTrials(scenario, CONTESTANTS, context, { trials: 3, rounds: 1 });
}

export const print = (networks, render) =>
  render(
    [describeLoad(HOT_KEY), 'round trip', 'holds/s', 'ratio', 'wait p50', 'wait p99'],
    networks.flatMap(({ roundTrip, samples }) =>
      Object.entries(samples).map(([name, { rate, waitP50Ms, waitP99Ms }]) => [
        name,
        ms(roundTrip),
        number(median(rate)),
        ratio(rate, samples[BASELINE].rate),
        ms(median(waitP50Ms)),
        ms(median(waitP99Ms)),
      ]),
    ),
  );

export const chart = ([{ roundTrip, samples }]) => ({
  title: `One hot key, round trip of ${roundTrip} ms: wait p99 (less is better)`,
  bars: Object.entries(samples).map(([name, { waitP99Ms }]) => ({ name, value: median(waitP99Ms) })),
  format: ms,
});
