import { expect, it } from '@jest/globals';
import { oneRunPerTick } from '../../../tools/demo/src/scenarios/cluster-cron.js';

it.each([
  ['one run per tick', [5, 1_900, 2_005], 0],
  ['a missed tick', [5, 2_005], 1],
  ['a missed and a repeated tick', [5, 10, 2_005], 2],
])('counts the faults of %s', (_, starts, faults) => {
  const runs = starts.map((started) => ({ instance: 'a', started, ended: started + 1 }));
  expect(oneRunPerTick(runs, { from: 0, until: 3_000 })).toMatchObject({ faults });
});
