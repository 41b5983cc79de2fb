import { expect, it } from '@jest/globals';
import { countTicks } from '../../../tools/demo/src/scenarios/cluster-cron.js';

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
