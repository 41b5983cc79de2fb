import { ours, PEERS } from '../contestants/index.mjs';
import { CONNECTIONS, requests } from '../scenarios/requests.mjs';
import { ratio, us } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Nest: a locked service and a locked handler, compared with murlock';

const CONTESTANTS = { 'no lock': null, murlock: PEERS.murlock, ours: ours('redis') };
const ROUTES = { service: 'service', intercepted: 'service + interceptor', handler: 'handler' };

export const run = (context) =>
  runTrials(requests(Object.keys(ROUTES)), CONTESTANTS, context, { trials: 5, rounds: 10 });

export const print = (samples, render) =>
  render(
    [`CPU per request, ${CONNECTIONS} connections`, ...Object.keys(samples), 'ratio to murlock'],
    Object.entries(ROUTES).map(([route, label]) => [
      label,
      ...Object.values(samples).map((sample) => us(median(sample[route]))),
      ratio(samples.ours[route], samples.murlock[route]),
    ]),
  );

export const chart = (samples) => ({
  title: 'CPU per request (less is better)',
  bars: Object.entries(ROUTES).flatMap(([route, label]) =>
    Object.entries(samples).map(([name, sample]) => ({ name: `${name}, ${label}`, value: median(sample[route]) })),
  ),
  format: us,
});
