import { describe, expect, test } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/index.js';
import type { Effect, HistoryEntry } from './history.js';
import { judge, type Observations } from './verdict.js';

const LEASE: StoreGuarantees = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
};
const STORES = {
  lease: LEASE,
  consensus: { ...LEASE, expiry: 'session', survivesFailover: true },
} as const;

function hold(token: number, at: number, to: number, requestedAt = at): HistoryEntry[] {
  const id = String(at);
  const lock = { key: 'mutex', token: String(token), limit: 1, validUntil: Infinity };
  return [
    { type: 'acquired', id, worker: id, caller: 0, ...lock, requestedAt, at },
    { type: 'released', id, at: to },
  ];
}

const fault = (effect: Effect | undefined, from = 100, to = 200): HistoryEntry[] => [
  { type: 'fault', name: 'fault', effect, from, to },
];

function symptoms(entries: HistoryEntry[][], more: Partial<Observations> = {}): string[] {
  const { violations } = judge({ history: entries.flat(), guarantees: LEASE, ...more });
  return violations.map((violation) => violation.split(':')[0]!);
}

describe('an overlap', () => {
  test.each<[keyof typeof STORES, Effect | undefined, string[]]>([
    ['lease', 'data loss', []],
    ['lease', undefined, ['overlap']],
    ['consensus', 'data loss', ['overlap']],
  ])('on a %s store, after a fault with the effect %s, yields %j', (store, effect, expected) => {
    expect(symptoms([hold(1, 0, 500), fault(effect), hold(2, 300, 400)], { guarantees: STORES[store] })).toEqual(
      expected,
    );
  });

  test('is not explained by a fault that ended before both requests', () => {
    expect(symptoms([fault('data loss'), hold(1, 250, 500), hold(2, 300, 400)])).toEqual(['overlap']);
  });

  test('is not explained by a later fault', () => {
    expect(symptoms([hold(1, 0, 500), hold(2, 50, 400), fault('data loss')])).toEqual(['overlap']);
  });

  test('is not explained if the forgotten lease was renewed afterwards', () => {
    expect(symptoms([hold(1, 0, 1_500), fault('data loss'), hold(2, 300, 400)])).toEqual(['overlap']);
  });

  test('does not arise from a hold that ended with its process', () => {
    const [acquired] = hold(1, 0, Infinity);
    expect(symptoms([[acquired!, { type: 'killed', worker: '0', at: 100 }], hold(2, 101, 400)])).toEqual([]);
  });
});

describe('a smaller token', () => {
  test('fails the run even after a loss of data', () => {
    expect(symptoms([hold(2, 0, 50), fault('data loss'), hold(1, 150, 160)])).toEqual(['token regression']);
  });

  test('is allowed only if its grant can have preceded the larger one, and a fault has ended it', () => {
    const holds = [hold(2, 300, 310), hold(1, 400, 410, 50)];
    expect(symptoms([...holds, fault('data loss')])).toEqual([]);
    expect(symptoms(holds)).toEqual(['token regression']);
  });
});

test('a token that is issued twice fails the run', () => {
  expect(symptoms([hold(1, 60, 70), fault('data loss'), hold(1, 400, 410, 50)])).toEqual(['token regression']);
});

test('a lost update fails the run only with the fence', () => {
  const [intact, damaged] = [5, 4].map((value) => ({ value, acceptedIncrements: 5 }));
  expect(symptoms([hold(1, 0, 1)], { counters: { fenced: intact!, unfenced: damaged! } })).toEqual([]);
  expect(symptoms([hold(1, 0, 1)], { counters: { fenced: damaged!, unfenced: intact! } })).toEqual(['lost updates']);
});

test('a run without progress fails', () => {
  const idle = { value: 0, acceptedIncrements: 0 };
  expect(symptoms([])).toEqual(['no progress']);
  expect(symptoms([hold(1, 0, 1)], { counters: { fenced: idle, unfenced: idle } })).toEqual(['no progress']);
});
