import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { blockersOf, holdersIn } from '../../../lib/stores/common/holder-limit.js';

const SHARED = Infinity;

const positionsOfBlockers = (ahead: readonly number[], limit: number): number[] =>
  blockersOf(
    ahead.map((each, position) => ({ limit: each, position })),
    limit,
  ).map(({ position }) => position);

describe('blockersOf', () => {
  it.each([
    ['the predecessor of a writer', [SHARED, SHARED, SHARED], 1, [2]],
    ['the last writer ahead of a reader', [1, SHARED, 1, SHARED, SHARED], SHARED, [2]],
    ['as many predecessors as there are permits', [2, 2, 2, 2, 2], 2, [3, 4]],
    ['the last reader ahead of a permit', [SHARED, SHARED, 5], 5, [1]],
  ])('returns %s', (_, ahead, limit, expected) => {
    expect(positionsOfBlockers(ahead, limit)).toEqual(expected);
  });

  it('agrees with the admission rule, and returns enough entries to block the request', async () => {
    const limits = fc.constantFrom(1, 2, 3, 5, SHARED);
    const isAdmitted = (ahead: readonly number[], limit: number): boolean =>
      holdersIn([...ahead, limit]) > ahead.length;
    await fc.assert(
      fc.property(fc.array(limits, { maxLength: 6 }), limits, (ahead, limit) => {
        const blockers = positionsOfBlockers(ahead, limit).map((position) => ahead[position]!);
        expect(blockers.length === 0).toBe(isAdmitted(ahead, limit));
        expect(isAdmitted(blockers, limit)).toBe(blockers.length === 0);
      }),
      { seed: 1, numRuns: 2_000 },
    );
  });
});
