import { join } from 'node:path';
import { buildCommit } from '../../shared/build-commit.mjs';
import { ours } from '../contestants/index.mjs';
import { contended, HOT_KEY } from '../scenarios/contended.mjs';
import { freeKeys, IN_FLIGHT } from '../scenarios/free-keys.mjs';
import { heap } from '../scenarios/heap.mjs';
import { requests } from '../scenarios/requests.mjs';
import { metricOf } from '../support/comparison.mjs';
import { number, times } from '../support/format.mjs';
import { geomean, ratioOf } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: the working tree, compared with a commit';

/** At 95%, one of the eight rows would report a false difference in every third run. */
const CONFIDENCE = 0.99;
/** The heap varies so little that a few bytes would count as a difference. */
const TOLERANCE = 0.01;

/** The verdicts for a ratio above and below 1. */
const TIME = { above: 'slower', below: 'faster' };
const RATE = { above: 'faster', below: 'slower' };
const SIZE = { above: 'larger', below: 'smaller' };

const COMPARISONS = [
  {
    scenario: freeKeys(),
    plan: { trials: 6, rounds: 36 },
    rows: [
      { label: 'one caller, µs per lock', metric: 'oneCallerUs', verdicts: TIME },
      { label: `${IN_FLIGHT} in flight, µs per lock`, metric: 'inFlightUs', verdicts: TIME },
    ],
  },
  {
    scenario: requests(['service', 'handler'], ['cpu']),
    // The CPU time of a request varies most between processes.
    plan: { trials: 12, rounds: 22 },
    rows: [
      { label: 'locked service, µs of CPU', metric: metricOf('cpu', 'service'), verdicts: TIME },
      { label: 'locked handler, µs of CPU', metric: metricOf('cpu', 'handler'), verdicts: TIME },
    ],
  },
  {
    scenario: contended({ ...HOT_KEY, durationMs: 400 }),
    plan: { trials: 4, rounds: 2 },
    rows: [
      { label: 'hot key, holds/s', metric: 'rate', verdicts: RATE },
      { label: 'hot key, wait p99, ms', metric: 'waitP99Ms', verdicts: TIME },
    ],
  },
  {
    scenario: heap,
    plan: { trials: 3, rounds: 1 },
    rows: [
      { label: 'heap per held lock, bytes', metric: 'holderBytes', verdicts: SIZE },
      { label: 'heap per waiter, bytes', metric: 'waiterBytes', verdicts: SIZE },
    ],
  },
];

export async function run(context) {
  const build = join(context.folder, 'build');
  buildCommit(context.commit, build);
  const contestants = { before: ours('redis', { build }), after: ours('redis') };
  const results = [];
  for (const { scenario, plan, rows } of COMPARISONS) {
    const [{ samples }] = await runTrials(scenario, contestants, context, plan);
    const { before, after } = samples;
    results.push(...rows.map((row) => ({ ...row, before: before[row.metric], after: after[row.metric] })));
  }
  return { commit: context.commit, rows: results };
}

export const print = ({ commit, rows }, render) =>
  render(
    ['', commit, 'working tree', `ratio (${CONFIDENCE * 100}% interval)`, 'verdict'],
    rows.map(({ label, verdicts, before, after }) => {
      const ratio = ratioOf(after, before, CONFIDENCE);
      return [label, number(geomean(before)), number(geomean(after)), times(ratio), verdictOf(ratio, verdicts)];
    }),
  );

function verdictOf({ low, high }, { above, below }) {
  if (low > 1 + TOLERANCE) return above;
  if (high < 1 - TOLERANCE) return below;
  return 'no difference';
}
