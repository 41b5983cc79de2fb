import { describe, expect, test } from '@jest/globals';
import { checkHistory, createHistoryChecker, type HistoryEvent } from '../../../lib/testing/index.js';

type Kind = HistoryEvent['type'];

function event(process: string, token: number, type: Kind, at: number, validUntil?: number, key = 'key'): HistoryEvent {
  const until = validUntil === undefined ? {} : { validUntil: BigInt(validUntil) };
  return { process, key, token: BigInt(token), type, at: BigInt(at), ...until };
}

describe('the history checker', () => {
  test('accepts consecutive holds', () => {
    const report = checkHistory([
      event('b', 2, 'acquired', 20),
      event('a', 1, 'acquired', 0),
      event('a', 1, 'released', 20),
      event('b', 2, 'lost', 30),
      event('a', 3, 'acquired', 30),
      event('a', 3, 'released', 31),
    ]);
    expect(report).toMatchObject({ ok: true, overlaps: [], fenceViolations: [] });
    expect(report.holds.map(({ token }) => token)).toEqual([1n, 2n, 3n]);
  });

  test('reports two holders of one key, with the length of the overlap', () => {
    const report = checkHistory([
      event('a', 1, 'acquired', 0),
      event('b', 2, 'acquired', 10),
      event('a', 1, 'released', 15),
      event('b', 2, 'released', 20),
    ]);
    expect(report.ok).toBe(false);
    expect(report.overlaps).toMatchObject([
      { key: 'key', first: { process: 'a' }, second: { process: 'b' }, duration: 5n },
    ]);
  });

  test('finds an overlap with a hold that began long before the last one', () => {
    const report = checkHistory([
      event('a', 1, 'acquired', 0),
      event('a', 1, 'released', 100),
      event('b', 2, 'acquired', 10),
      event('b', 2, 'released', 11),
      event('c', 3, 'acquired', 50),
      event('c', 3, 'released', 51),
    ]);
    expect(report.overlaps.map(({ second }) => second.process)).toEqual(['b', 'c']);
  });

  test('keeps keys apart', () => {
    const report = checkHistory([event('a', 1, 'acquired', 0), event('b', 1, 'acquired', 5, undefined, 'other')]);
    expect(report.ok).toBe(true);
  });

  test('finds a token that is equal to, or smaller than, an earlier one', () => {
    const holds = [5, 7, 6, 7, 8].flatMap((token, index) => [
      event(`p${index}`, token, 'acquired', index * 10),
      event(`p${index}`, token, 'released', index * 10 + 5),
    ]);
    const report = checkHistory(holds);
    expect(report.overlaps).toEqual([]);
    expect(report.fenceViolations.map(({ later }) => later.process)).toEqual(['p2', 'p3']);
  });

  test('finds a token that one process was given twice', () => {
    const report = checkHistory([
      event('a', 1, 'acquired', 0),
      event('a', 1, 'released', 5),
      event('a', 1, 'acquired', 10),
      event('a', 1, 'released', 15),
    ]);
    expect(report.fenceViolations).toHaveLength(1);
  });

  test('ends a hold at its lease expiry, however late the end was recorded', () => {
    const stopped = [event('a', 1, 'acquired', 0), event('a', 1, 'lost', 90, 30)];
    expect(checkHistory([...stopped, event('b', 2, 'acquired', 31)]).ok).toBe(true);
    expect(checkHistory([...stopped, event('b', 2, 'acquired', 29)]).overlaps).toHaveLength(1);
  });

  test('ignores a hold that expired before it began', () => {
    const report = checkHistory([
      event('b', 2, 'acquired', 40),
      event('b', 2, 'released', 60),
      event('a', 1, 'acquired', 50, 30),
      event('a', 1, 'lost', 51, 30),
    ]);
    expect(report.ok).toBe(true);
    expect(report.holds).toHaveLength(1);
  });

  test('treats a hold without a known end as still active', () => {
    const report = checkHistory([event('a', 1, 'acquired', 0), event('b', 2, 'acquired', 1_000)]);
    expect(report.overlaps).toMatchObject([{ duration: undefined }]);
  });

  test('allows as many concurrent holders as the permits, and none beside an exclusive holder', () => {
    const hold = (name: string, token: number, from: number, to: number, limit: number) => [
      { ...event(name, token, 'acquired', from), limit },
      event(name, token, 'released', to),
    ];
    // Holders may record their acquisitions in a different order than they were granted.
    const two = [...hold('b', 2, 0, 10, 2), ...hold('a', 1, 1, 11, 2)];
    expect(checkHistory([...two, ...hold('c', 3, 10, 20, 2)]).ok).toBe(true);
    expect(checkHistory([...two, ...hold('c', 3, 9, 20, 2)]).overlaps).toMatchObject([{ second: { process: 'c' } }]);
    expect(checkHistory([...two, ...hold('c', 3, 9, 20, Infinity)]).overlaps).toHaveLength(1);
    expect(checkHistory([...two, ...hold('c', 3, 10, 20, 1)]).overlaps).toHaveLength(1);
    expect(checkHistory([...two, ...hold('c', 1, 12, 20, 1)]).fenceViolations).toHaveLength(1);
  });

  test('collects the events of one process', () => {
    const checker = createHistoryChecker();
    checker.record(event('a', 1, 'acquired', 0));
    expect(checker.check().ok).toBe(true);
    checker.record(event('b', 1, 'acquired', 1));
    expect(checker.check()).toMatchObject({ ok: false, overlaps: [{}], fenceViolations: [{}] });
  });
});
