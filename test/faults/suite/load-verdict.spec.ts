import { describe, expect, test } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/index.js';
import type { HistoryEntry } from './history.js';
import { judgeLoad, WAIT_MS } from './load-verdict.js';

const MAX_RECOVERY_MS = 5_000;
const HEALED_AT = 10_000;

const fault = (from = 5_000, to = HEALED_AT): HistoryEntry[] => [{ type: 'fault', name: 'stall', from, to }];

/** One call every 100 ms. @param latency returns `undefined` for a call that never succeeds */
function calls(latency: (at: number) => number | undefined = () => 20): HistoryEntry[] {
  return Array.from({ length: 300 }, (_, index) => index * 100).flatMap((at): HistoryEntry[] => {
    const [id, ms] = [String(at), latency(at)];
    const arrived = { type: 'arrived', id, worker: 'p0', kind: 'distinct', at } as const;
    return ms === undefined ? [arrived] : [arrived, { type: 'succeeded', id, at: at + ms }];
  });
}

const failingUntil = (end: number) => calls((at) => (at >= 5_000 && at <= end ? undefined : 20));

/** One sample every 500 ms, with a limit of 10. */
const samples = (counts: (number | null)[] = [5, 5, 5], gauge = 'sessions'): HistoryEntry[] =>
  counts.map((count, index) => ({ type: 'gauge', gauge, count, limit: 10, at: index * 500 }));

function verdictOf(entries: HistoryEntry[][], expiry: StoreGuarantees['expiry'] = 'lease') {
  const verdict = judgeLoad({ history: entries.flat(), guarantees: { expiry } as StoreGuarantees }, MAX_RECOVERY_MS);
  return { ...verdict, symptoms: verdict.violations.map((violation) => violation.split(':')[0]) };
}

describe('the sessions on the server', () => {
  test.each<[string, (number | null)[], string[]]>([
    ['may reach the limit', [10, 10, 10, 10], []],
    ['may exceed it while a closed connection lingers', [9, 9, 30, 30, 9], []],
    ['must not exceed it for a second', [9, 11, 11, 11, 9], ['over the limit']],
    ['must not exceed it around a gap in the samples', [9, 11, null, 11, 9], ['over the limit']],
    ['must have been reported', [null, null, null], ['not measured']],
    ['must include those of the workers', [0, 0, 0], ['not measured']],
    ['must have been sampled', [], ['not measured']],
  ])('%s', (_, counts, expected) => {
    expect(verdictOf([samples(counts)]).symptoms).toEqual(expected);
  });

  test('are judged for each gauge', () => {
    expect(verdictOf([samples([2, 3, 4, 5]), samples([12, 13, 14], 'leases')]).peaks).toEqual([
      { gauge: 'sessions', count: 3, limit: 10 },
      { gauge: 'leases', count: 12, limit: 10 },
    ]);
  });
});

describe('the time to recover', () => {
  test.each<[string, HistoryEntry[], number | null, string[]]>([
    ['ignores failures during the fault', failingUntil(HEALED_AT - 100), 0, []],
    ['may reach the limit', failingUntil(HEALED_AT + 5_000), 5_000, []],
    ['must not exceed it', failingUntil(HEALED_AT + 5_100), 5_100, ['slow recovery']],
    ['does not end while some calls fail', calls((at) => (at % 1_500 === 0 ? undefined : 20)), null, ['no recovery']],
    ['does not end while calls outlast their wait', calls(() => WAIT_MS + 1), null, ['no recovery']],
    ['does not end without calls', [], null, ['no effect', 'no recovery']],
  ])('%s', (_, entries, ms, symptoms) => {
    expect(verdictOf([samples(), fault(), entries])).toMatchObject({ recoveries: [{ ms }], symptoms });
  });

  test('does not count the recovery from a later fault', () => {
    const { recoveries } = verdictOf([fault(), fault(11_000, 12_000), failingUntil(11_900)]);
    expect(recoveries.map(({ ms }) => ms)).toEqual([null, 0]);
  });
});

test('a fault that no call notices fails the run', () => {
  expect(verdictOf([samples(), fault(), calls()]).symptoms).toEqual(['no effect']);
});

test('the loss of a long-held lock fails the run if it is a lease', () => {
  const lock = { key: 'long-held:p0', token: '1', limit: 1, validUntil: Infinity };
  const lost: HistoryEntry[] = [
    { type: 'acquired', id: '1', worker: 'p0', caller: 0, ...lock, requestedAt: 0, at: 0 },
    { type: 'lost', id: '1', at: 12_000 },
  ];
  expect(verdictOf([samples(), lost], 'lease').symptoms).toEqual(['lost lease']);
  expect(verdictOf([samples(), lost], 'session').symptoms).toEqual([]);
});
