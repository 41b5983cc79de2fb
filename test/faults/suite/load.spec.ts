import { expect, test } from '@jest/globals';
import { LOAD_PROFILES, testLoad } from './short-profiles.js';
import { NETWORKED_TARGETS } from './targets.js';

test('the profile covers every target', () => {
  // Beside other specs, a majority write of three MongoDB members can take longer than the calls wait, even without a
  // fault. Run that target with `npm run test:faults -- --load`.
  const names = NETWORKED_TARGETS.map(({ name }) => name).filter((name) => name !== 'mongodb-replica-set');
  expect(Object.values(LOAD_PROFILES).flatMap(Object.keys).sort()).toEqual(names.sort());
});

testLoad(LOAD_PROFILES.merge);
