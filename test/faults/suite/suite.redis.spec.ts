import { expect, test } from '@jest/globals';
import { FAULT_PROFILES, testFaults } from './short-profiles.js';
import { TARGETS } from './targets.js';

test('the profile covers every target', () => {
  expect(Object.values(FAULT_PROFILES).flatMap(Object.keys).sort()).toEqual(TARGETS.map(({ name }) => name).sort());
});

testFaults(FAULT_PROFILES.merge);
