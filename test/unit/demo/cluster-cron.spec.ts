import { expect, it } from '@jest/globals';
import type { TickReport } from '../../../tools/demo/src/harness/cluster.js';
import { countTicks, type History, type JobRules } from '../../../tools/demo/src/scenarios/tick-count.js';

/** @param length in ms, or `null` if the run has not completed */
const run = (instance: string, second: number, length: number | null = 20, delay = 5) => {
  const started = second * 1_000 + delay;
  return { instance, tick: second * 1_000, started, ended: length === null ? null : started + length };
};
const reports = (type: TickReport['type'], ...seconds: number[]) =>
  seconds.map((second) => ({ type, job: 'job', instance: 'b', tick: second * 1_000 }));

/** Counts three ticks. By default, `a` is killed in the first, and the timer of `b` fires in all. */
function count(history: Partial<History>, rules?: JobRules) {
  const usual = {
    runs: [],
    reports: reports('timer', 0, 1, 2),
    uptimes: [{ instance: 'b', from: 0, until: Infinity }],
    exitTimes: new Map([['a', 100]]),
  };
  return countTicks({ ...usual, ...history }, { from: 0, until: 3_000 }, rules);
}

const LATER = [run('b', 1), run('b', 2)];

it.each([
  ['one run per tick', [run('b', 0), ...LATER], { runs: 3, skipped: 0, lost: 0, extra: 0 }],
  ['a tick without a run as lost', LATER, { runs: 2, skipped: 1, lost: 1, extra: 0 }],
  ['a killed run as lost', [run('a', 0, null), ...LATER], { runs: 3, skipped: 0, lost: 1, extra: 0 }],
  ['a second run as extra, even if killed', [run('a', 0, null), run('b', 0), ...LATER], { lost: 0, extra: 1 }],
])('counts %s', (_, runs, expected) => {
  expect(count({ runs })).toMatchObject({ ticks: 3, ...expected });
});

it('counts a second without a timer only if no instance was running throughout', () => {
  const history = { runs: [run('b', 0), run('b', 2)], reports: reports('timer', 0, 2) };
  expect(count(history)).toMatchObject({ ticks: 2, lost: 0 });
  const uptimes = [
    { instance: 'b', from: 0, until: 900 },
    { instance: 'b', from: 2_000, until: Infinity },
  ];
  expect(count({ ...history, uptimes })).toMatchObject({ ticks: 3, lost: 1 });
});

it.each([
  ['a slow run', run('c', 0, 1_300), { atOnce: 1, lost: 0, extra: 0 }],
  ['a killed run', run('a', 0, null), { atOnce: 1, lost: 1, extra: 0 }],
  ['a paused run that outlasts its lock', run('c', 0, 5_000), { atOnce: 2, lost: 0, extra: 1 }],
])('without overlapping, counts %s, and no skipped tick as lost', (_, first, expected) => {
  const history = { runs: [first, run('b', 2)], reports: [...reports('timer', 0, 1, 2), ...reports('overlap', 1)] };
  expect(count(history, { withoutOverlapping: true })).toMatchObject({ skipped: 1, ...expected });
});

it('without overlapping, counts a tick as lost if its instance was killed between the claim and the run', () => {
  expect(count({ runs: LATER }, { withoutOverlapping: true })).toMatchObject({ lost: 1 });
});

it.each([
  ['the retry of a killed run', run('a', 0, null), 0],
  ['a tick that has completed twice', run('c', 0, 5_000), 1],
])('with retries, counts %s', (_, first, extra) => {
  const runs = [first, run('b', 0, 20, 500), ...LATER];
  expect(count({ runs }, { retries: true })).toMatchObject({ runs: 4, lost: 0, extra, deduplicated: 0 });
});
