import { ours, PEERS } from '../contestants/index.mjs';
import { HEADINGS } from '../scenarios/applications.mjs';
import { requests } from '../scenarios/requests.mjs';
import { metricOf } from '../support/comparison.mjs';
import { ms, ratio, us } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Nest: a locked service and a locked handler, compared with murlock';

const CONTESTANTS = { 'no lock': null, murlock: PEERS.murlock, ours: ours('redis') };
const ROUTES = { service: 'service', intercepted: 'service + interceptor', handler: 'handler' };

export const run = (context) =>
  runTrials(requests(Object.keys(ROUTES)), CONTESTANTS, context, { trials: 3, rounds: 8 });

export function print(networks, render) {
  const table = ([measure, heading]) =>
    render(
      [heading, 'round trip', ...Object.keys(CONTESTANTS), 'ratio to murlock'],
      networks.flatMap(({ roundTrip, samples }) =>
        Object.entries(ROUTES).map(([route, label]) => {
          const of = (name) => samples[name][metricOf(measure, route)];
          const figures = Object.keys(CONTESTANTS).map((name) => us(median(of(name))));
          return [label, ms(roundTrip), ...figures, ratio(of('ours'), of('murlock'))];
        }),
      ),
    );
  return Object.entries(HEADINGS).map(table).join('\n\n');
}

export const chart = ([{ roundTrip, samples }]) => ({
  title: `Round trip of ${roundTrip} ms: CPU per request (less is better)`,
  bars: Object.entries(ROUTES).flatMap(([route, label]) =>
    Object.entries(samples).map(([name, sample]) => ({
      name: `${name}, ${label}`,
      value: median(sample[metricOf('cpu', route)]),
    })),
  ),
  format: us,
});
