import { describe, expect, it } from '@jest/globals';
import { checkHolds, type Interval } from '../../support/checkers.js';

const NOTHING = { overlaps: [], regressions: [] };

function hold(token: number, from: number, to: number, limit = 1): Interval {
  return { key: 'key', token: BigInt(token), from, to, limit };
}

const overlapping = (...holds: Interval[]): number[] =>
  checkHolds(holds).overlaps.map(({ hold }) => Number(hold.token));

describe('checkHolds()', () => {
  it('accepts consecutive holds in any order', () => {
    expect(checkHolds([hold(2, 20, 30), hold(1, 0, 20), hold(3, 30, 31)])).toEqual(NOTHING);
  });

  it('reports two holders of one key', () => {
    const [first, second] = [hold(1, 0, 15), hold(2, 10, 20)];
    expect(checkHolds([first, second]).overlaps).toEqual([{ hold: second, others: [first] }]);
  });

  it.each([100, Infinity])('finds an overlap with an earlier hold that lasts until %d', (to) => {
    expect(overlapping(hold(1, 0, to), hold(2, 10, 11), hold(3, 50, 51))).toEqual([2, 3]);
  });

  it('keeps keys apart', () => {
    expect(checkHolds([hold(1, 0, 10), { ...hold(1, 5, 10), key: 'other' }])).toEqual(NOTHING);
  });

  it('finds a token that is equal to, or smaller than, an earlier one', () => {
    const holds = [5, 7, 6, 7, 8].map((token, index) => hold(token, index * 10, index * 10 + 5));
    expect(checkHolds(holds)).toEqual({
      overlaps: [],
      regressions: [
        { earlier: holds[1], later: holds[2] },
        { earlier: holds[1], later: holds[3] },
      ],
    });
  });

  it('ignores a hold that expired before it began', () => {
    expect(checkHolds([hold(2, 40, 60), hold(1, 50, 30)])).toEqual(NOTHING);
  });

  it('allows as many concurrent holders as the permits, and none beside an exclusive holder', () => {
    // Holders may report their acquisitions in a different order than they were granted.
    const two = [hold(2, 0, 10, 2), hold(1, 1, 11, 2)];
    expect(checkHolds([...two, hold(3, 10, 20, 2)])).toEqual(NOTHING);
    expect(overlapping(...two, hold(3, 9, 20, 2))).toEqual([3]);
    expect(overlapping(...two, hold(3, 9, 20, Infinity))).toEqual([3]);
    expect(overlapping(...two, hold(3, 10, 20, 1))).toEqual([3]);
    expect(checkHolds([...two, hold(1, 12, 20, 1)]).regressions).toHaveLength(1);
  });
});
