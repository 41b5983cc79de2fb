import { describe, expect, it, jest } from '@jest/globals';
import { EXPECTED, TIMEOUT_MS } from '../../faults/demo/demo-command.js';
import { useVisitor } from '../../faults/demo/demo-visit.js';

jest.setTimeout(TIMEOUT_MS);

const visit = useVisitor();

const PATHS = Object.entries(EXPECTED).flatMap(([scenario, verdicts]) =>
  Object.keys(verdicts).map((protection) => `${scenario}/${protection}`),
);
/** One strategy of each scenario, in which the other instances wait for the holder. */
const CONTENDED = [
  'flash-sale/lock',
  'payment-callback/all-layers',
  'cluster-cron/without-overlapping',
  'transfer/together',
  'settlement/fenced',
];

describe.each(['kill', 'pause'] as const)('the counts and the verdict are true after a %s', (action) => {
  it.each(PATHS)('of the holder in %s', async (path) => {
    expect((await visit({ path, action })).victim).toBeDefined();
  });

  it.each(CONTENDED)('of another instance in %s', async (path) => {
    expect((await visit({ path, action, target: 'other' })).victim).toBeDefined();
  });

  it.each([1, 2])('of the holder of the later order %i in payment-callback', async (subject) => {
    expect((await visit({ path: 'payment-callback/all-layers', action, subject })).victim).toBeDefined();
  });
});
