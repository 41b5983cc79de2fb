import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { runInNewContext } from 'node:vm';
import { fingerprintOf } from '../../../lib/core/fingerprint.js';

const fingerprint = (data: unknown): string => fingerprintOf(data, 'test');

// Few distinct leaves, many of which resemble the encoding, so that two values are often equal or nearly so.
const leaves = fc.oneof(
  fc.constantFrom<unknown>(undefined, null, true, 0, -0, 1, 1n, NaN, Infinity),
  fc.constantFrom('', '0', '1', '1n', 'null', ',', '","', 'Array()', '\ud800', '\ufffd', 'x'.repeat(300)),
  fc
    .constantFrom(0, 1)
    .chain((n) =>
      fc.constantFrom<unknown>(
        new Date(n),
        new RegExp(`${n}`),
        Uint8Array.of(n),
        Int8Array.of(n),
        Uint8Array.of(n).buffer,
      ),
    ),
);
const { data } = fc.letrec((tie) => ({
  data: fc.oneof(
    { maxDepth: 3 },
    leaves,
    fc.array(tie('data'), { maxLength: 3 }),
    fc.dictionary(fc.constantFrom('a', 'b', '0', '', '__proto__', 'toJSON'), tie('data'), {
      maxKeys: 3,
      noNullPrototype: true,
    }),
    fc.array(tie('data'), { maxLength: 2 }).map((items) => new Set(items)),
    fc.array(fc.tuple(tie('data'), tie('data')), { maxLength: 2 }).map((entries) => new Map(entries)),
  ),
}));

interface Changes {
  readonly leaf?: (leaf: unknown) => unknown;
  readonly properties?: (entries: [string, unknown][]) => [string, unknown][];
}

/** Copies data, with its properties and entries in reverse order, and with `changes` applied at every depth. */
function reversed(value: unknown, changes: Changes = {}): unknown {
  const { leaf = (each) => each, properties = (entries) => entries } = changes;
  const copy = (each: unknown) => reversed(each, changes);
  if (Array.isArray(value)) return value.map(copy);
  if (value instanceof Set) return new Set([...value].reverse().map(copy));
  if (value instanceof Map) return new Map([...value].reverse().map(([key, each]) => [copy(key), copy(each)]));
  if (Object.prototype.toString.call(value) !== '[object Object]') return leaf(value);
  return Object.fromEntries(
    properties(Object.entries(value as object))
      .reverse()
      .map(([name, each]) => [name, copy(each)]),
  );
}

class Money {
  readonly #amount = 5;
  toJSON() {
    return this.#amount;
  }
}
const cyclic = (length: number): unknown => {
  const ring = Array.from({ length }, (): unknown[] => [1, {}]);
  for (const [index, each] of ring.entries()) each.push({ next: ring[(index + 1) % length] });
  return ring[0];
};
const NOT_DATA: readonly unknown[] = [
  new Money(),
  new (class Empty {})(),
  new (class Map {})(),
  new (class List extends Array {})(),
  Object.create({ inherited: 1 }),
  Object.create(Object.assign(Object.create(null) as object, { inherited: 1 })),
  () => 1,
  Symbol('s'),
  { toJSON: () => 1 },
  { [Symbol('hidden')]: 1 },
  Object.assign(new Date(0), { extra: 1 }),
  new Error('e'),
  new URLSearchParams('a=1'),
  new WeakMap(),
  new DataView(new ArrayBuffer(1)),
  Object(1),
  Promise.resolve(),
  [1].values(),
  ...[1, 2, 7].map(cyclic),
];

describe('a fingerprint', () => {
  it('is equal for equal data, in any order', async () => {
    await fc.assert(
      fc.property(data, (value) => fingerprint(reversed(value)) === fingerprint(value)),
      { seed: 1, numRuns: 500 },
    );
  });

  it('does not change if objects gain a property that is undefined', async () => {
    const extended = (value: unknown) =>
      reversed(value, { properties: (entries) => [...entries, ['coupon', undefined]] });
    await fc.assert(
      fc.property(data, (value) => fingerprint(extended(value)) === fingerprint(value)),
      { seed: 1, numRuns: 500 },
    );
  });

  it('is equal only for data that is equal apart from such properties', async () => {
    const seen = new Map<string, unknown>();
    const isConsistent = (given: unknown): boolean => {
      const digest = fingerprint(given);
      const value = reversed(given, { properties: (entries) => entries.filter(([, each]) => each !== undefined) });
      if (!seen.has(digest)) seen.set(digest, value);
      return isDeepStrictEqual(seen.get(digest), value);
    };
    await fc.assert(fc.property(data, isConsistent), { seed: 1, numRuns: 10_000 });
  });

  it('is refused for anything else, wherever it occurs', async () => {
    await fc.assert(
      fc.property(data, fc.nat(NOT_DATA.length - 1), fc.nat(3), (value, kind, position) => {
        let count = 0;
        const planted = reversed(value, { leaf: (leaf) => (count++ === position ? NOT_DATA[kind] : leaf) });
        const whole = count > position ? planted : [planted, NOT_DATA[kind]];
        expect(() => fingerprint(whole)).toThrow(/^test: the fingerprint contains/);
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  it('does not depend on the realm, or on a null prototype', () => {
    const source = '({ list: [new Date(1), new Map([[1, 2]])] })';
    const here = Object.assign(Object.create(null) as object, { list: [new Date(1), new Map([[1, 2]])] });
    expect(fingerprint(runInNewContext(source))).toBe(fingerprint(here));
  });

  it('distinguishes holes and named properties in arrays, at a cost that does not depend on their length', () => {
    const arrays = [[undefined], new Array(1), new Array(2 ** 32 - 1), Object.assign(new Array(1), { extra: 1 }), []];
    expect(new Set(arrays.map(fingerprint)).size).toBe(arrays.length);
  });

  it('has the stored format for data that is hashed in parts', () => {
    const digestOf = (text: string): string => hash('sha256', text);
    const items = Array.from({ length: 20_000 }, (_, index) => `😀${index}`);
    const inner = digestOf(`Array(${items.map((item) => JSON.stringify(item)).join()})`);
    expect(fingerprint(items)).toBe(digestOf(`Array(#${inner})`));
  });

  it('has the stored format for rows whose names differ slightly', () => {
    const names = ['id', 'Id', 'é"', '10', '9', '__proto__', 'x'.repeat(9_000), 'y'.repeat(9_000)];
    const values = [
      undefined,
      'A',
      -0,
      null,
      1n,
      new Date(0),
      new Set([2, 1]),
      Object.assign([], { 1: undefined }),
      {},
    ];
    // Every subset of the names, so that some rows have the same first name and the same number of names.
    const rows = Array.from({ length: 2 ** names.length }, (_, row) =>
      Object.fromEntries(
        names.flatMap((name, index) => (row & (2 ** index) ? [[name, values[(row + index) % values.length]]] : [])),
      ),
    );
    const lowercase = (value: unknown): unknown => (typeof value === 'string' ? value.toLowerCase() : value);
    expect([fingerprint(rows), fingerprintOf(rows, 'test', lowercase)]).toEqual([
      'de07139d180e3d0d8fcf4909ec848941abf8ea332bf28ce5e3534ace50b76112',
      'a5c3558a909466e547eca50898e5657587785109d1da29f61ccc9df87a287f08',
    ]);
  });

  it('compares Temporal values by their type and their text', () => {
    const values = () => [
      ...['2027-01-08', '2027-01-09'].map((day) => Temporal.PlainDate.from(day)),
      ...['+01:00[Europe/Paris]', '+00:00[UTC]'].map((zone) => Temporal.ZonedDateTime.from(`2027-01-08T10:00${zone}`)),
      ...[1n, 2n].map((nanoseconds) => new Temporal.Instant(nanoseconds)),
      Temporal.Duration.from('PT1H'),
      '2027-01-08',
    ];
    const digests = values().map((due) => fingerprint({ due }));
    expect(values().map((due) => fingerprint({ due }))).toEqual([...new Set(digests)]);
  });

  it('accepts 1,000 levels, and refuses more without reading on', () => {
    const nested = (depth: number, leaf: unknown) => Array.from({ length: depth }).reduce((inner) => [inner], leaf);
    expect(fingerprint(nested(1_000, 1))).not.toBe(fingerprint(nested(1_000, 2)));
    const unread = Object.defineProperty({}, 'a', { get: () => expect('read').toBe('unread') });
    expect(() => fingerprint(nested(1_000, unread))).toThrow('nested more than 1000 levels');
  });

  it('reads a number of properties that is linear in the size, also if objects are shared', () => {
    let reads = 0;
    let value: unknown = 0;
    for (let depth = 0; depth < 1_000; depth += 1) {
      const inner = value;
      const get = () => ((reads += 1), inner);
      value = Object.defineProperties({}, { left: { get, enumerable: true }, right: { get, enumerable: true } });
    }
    fingerprint(value);
    expect(reads).toBeLessThan(10_000);
  });
});
