import { expect, it } from '@jest/globals';
import { countScheduled, countTicks } from '../../../tools/demo/src/scenarios/cluster-cron.js';

const reports = (type: 'timer' | 'run', times: number[]) =>
  times.map((firedAt) => ({ type, job: 'report', instance: 'a', firedAt }));

it.each([
  ['one run per tick', [5, 1_900, 2_005], [5, 1_900, 2_005], { ticks: 3, extra: 0, missed: [] }],
  ['a stall in which no timer fires', [5, 2_300], [5, 2_300], { ticks: 2, extra: 0, missed: [] }],
  ['a missed tick', [5, 1_005, 2_005], [5, 2_005], { ticks: 3, extra: 0, missed: [1_000] }],
  ['a missed and a repeated tick', [5, 10, 1_005], [5, 10], { ticks: 2, extra: 1, missed: [1_000] }],
])('counts %s', (_, timers, runs, expected) => {
  expect(countTicks([...reports('timer', timers), ...reports('run', runs)])).toMatchObject(expected);
});

it.each([
  ['a killed run and a downtime', [1, 2, 4], [1, 4], { runs: 3, skipped: 1, lost: 2, extra: 0 }],
  [
    'a retry and a tick that was caught up on',
    [1, 2, 2, 3, 4],
    [1, 2, 3, 4],
    { runs: 5, skipped: 0, lost: 0, extra: 0 },
  ],
  ['a tick that has completed twice', [1, 2, 2, 4], [1, 2, 2, 4], { runs: 4, skipped: 1, lost: 1, extra: 1 }],
  ['no tick outside the period', [0, 5], [0, 5], { runs: 0, skipped: 4, lost: 4, extra: 0 }],
])('around an outage, counts %s', (_, started, completed, expected) => {
  const late = (type: 'run' | 'completed', seconds: number[]) =>
    seconds.map((second) => ({ type, job: 'billing', instance: 'a', firedAt: 4_005, scheduledAt: second * 1_000 }));
  const all = [...late('run', started), ...late('completed', completed)];
  expect(countScheduled(all, { from: 1_000, until: 5_000 })).toEqual({ ticks: 4, ...expected });
});
