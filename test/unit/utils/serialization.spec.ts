import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { inspect } from 'node:util';
import * as v8 from 'node:v8';
import { deserialize } from '../../../lib/utils/serialization/deserialize.js';
import { serialize } from '../../../lib/utils/serialization/serialize.js';

/** Shows types, holes and the order of properties, and ignores the realm, which differs for the results of V8. */
const show = (value: unknown): string =>
  inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null, breakLength: Infinity });

function withVersion(version: number, bytes: Buffer): Buffer {
  return Buffer.from([0xff, version, ...bytes.subarray(2)]);
}

type Copy = (data: unknown) => unknown;

const nested = (depth: number): unknown => Array.from({ length: depth }).reduce((inner) => ({ inner }), null);

describe.each<[string, Copy]>([
  ['from this release to itself', (data) => deserialize(serialize(data))],
  ['from this release to v8.deserialize()', (data) => v8.deserialize(serialize(data))],
  ['from version 15 of v8.serialize()', (data) => deserialize(withVersion(15, v8.serialize(data)))],
  ['from version 16 of v8.serialize()', (data) => deserialize(withVersion(16, v8.serialize(data)))],
])('%s', (_, copy) => {
  it('random data is preserved', async () => {
    const types = { withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true };
    const data = fc.anything({ ...types, withSparseArray: true, stringUnit: 'binary' });
    const property = fc.property(data, (value) => expect(show(copy(value))).toBe(show(value)));
    await fc.assert(property, { seed: 1, numRuns: 300 });
  });

  it.each<[string, unknown]>([
    ['integers', [0, -0, 63, 64, -64, -65, 2 ** 30, 2 ** 31 - 1, 2 ** 31, -(2 ** 31), -(2 ** 31) - 1, 2 ** 53]],
    ['bigints', [0n, 1n, -1n, 2n ** 64n - 1n, 2n ** 64n, -(2n ** 200n)]],
    ['strings', ['', '\0ÿ', 'Ā', 'a\ud800', '😀', 'é'.repeat(33), 'x'.repeat(70_000), '茶'.repeat(70_000)]],
    ['names', JSON.parse('{"b":1,"7":2,"4294967294":3,"-1":4,"":5,"茶":6,"toString":7,"__proto__":{"admin":true}}')],
    ['arrays with properties', [/b/.exec('abc'), Object.assign(new Array(2), { 1: 'x', name: 'y' })]],
    ['a long array with one element', Object.assign([], { 4_294_967_294: 1 })],
    ['regular expressions', [/a\/b/, /茶/dgimsuy, new RegExp('[a]', 'v')]],
    ['an invalid date', new Date(NaN)],
    ['binary data', [Buffer.from('abc').subarray(1), new BigInt64Array([-1n]), new Uint8Array([1, 2]).buffer]],
    ['a resizable buffer', Reflect.construct(ArrayBuffer, [2, { maxByteLength: 8 }])],
    ['arrays in a map', new Map([[[1], [[2]]]])],
    ['deep nesting', nested(500)],
  ])('%s', (_name, data) => {
    expect(show(copy(data))).toBe(show(data));
  });

  it('shared objects and cycles keep their identity', () => {
    const shared = [new Date(0), /a/, Buffer.from('a'), new ArrayBuffer(1), new Map(), new Set(), [], {}];
    const data: unknown[] = [shared, [...shared]];
    data.push(data);
    const result = copy(data) as unknown[][];
    expect(result[0]!.map((each) => result[1]!.indexOf(each))).toEqual([...shared.keys()]);
    expect(result[2]).toBe(result);
  });
});

it('a replayed buffer does not expose the rest of its record', () => {
  const { bytes } = deserialize(serialize({ secret: 'x', bytes: Buffer.from('abc') })) as { bytes: Buffer };
  expect(bytes.buffer.byteLength).toBe(3);
});

it('bytes that were cut or extended are refused', () => {
  const bytes = serialize({ id: 7, list: ['茶', 1.5, 2n, new Map([[1, new Set([Buffer.from('a')])]])] });
  const damaged = [...[...bytes.keys()].map((end) => bytes.subarray(0, end)), Buffer.from([...bytes, 0x30])];
  for (const each of damaged) expect(() => deserialize(each)).toThrow('its data is damaged');
});

describe('damaged bytes', () => {
  /** 33 million, the longest array for which V8 allocates every element. */
  const LONG = [0xff, 0xff, 0xff, 0x0f];
  const record = (...parts: (string | number[])[]) =>
    Buffer.concat([[0xff, 15], ...parts].map((part) => Buffer.from(part)));
  const longArray = ['a', LONG, '@\0', LONG];

  /** Returns the outcome, and how much the heap has grown. A collection in between can only make that smaller. */
  function read(bytes: Buffer) {
    const before = process.memoryUsage().heapUsed;
    let outcome: unknown;
    try {
      outcome = deserialize(bytes);
    } catch (error) {
      outcome = error;
    }
    return { outcome, allocated: process.memoryUsage().heapUsed - before };
  }

  it.each<[string, Buffer]>([
    ['the length of a dense array', record('A\0$\0', LONG)],
    ['the length of a sparse array', record('a\x01@\0', LONG)],
    ['a property named length', record('A\0"\x06lengthI', [0xfe, 0xff, 0xff, 0x1f], '$\x01\0')],
    ['an element beyond the length', record('A\0I\x08T$\x01\0')],
    ['an array as the name of a property', record('o', ...longArray, 'T{\x01')],
    ['an array as the source of a pattern', record('R', ...longArray, '\0')],
    ['an older version', withVersion(14, record(...longArray))],
    ['nesting without an end', record('A\x01'.repeat(20_000))],
  ])('are refused without allocating: %s', (_, bytes) => {
    const { outcome, allocated } = read(bytes);
    expect(outcome).toHaveProperty('message', expect.stringContaining('its data is damaged'));
    expect(allocated).toBeLessThan(10_000_000);
  });

  it('holes take no memory', () => {
    const { outcome, allocated } = read(record(...longArray));
    expect([(outcome as unknown[]).length, allocated < 1_000_000]).toEqual([2 ** 25 - 1, true]);
  });

  it('give data or the one error, and take little memory, wherever the damage is', async () => {
    const types = { withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true };
    const data = fc.tuple(fc.anything({ ...types, withSparseArray: true }), fc.constantFrom(/a/g, [], new Array(3)));
    const inserted = fc.oneof(fc.constant(LONG), fc.array(fc.nat(255), { maxLength: 4 }));
    const edits = fc.array(fc.tuple(fc.nat(), fc.nat(2), inserted), { minLength: 1, maxLength: 3 });
    const property = fc.property(data, edits, (value, changes) => {
      const bytes = [...serialize(value)];
      for (const [position, removed, added] of changes) bytes.splice(position % bytes.length, removed, ...added);
      const { outcome, allocated } = read(Buffer.from(bytes));
      if (Error.isError(outcome)) expect(outcome.message).toContain('its data is damaged');
      expect(allocated).toBeLessThan(10_000_000);
    });
    await fc.assert(property, { seed: 1, numRuns: 5_000 });
  });
});

it('a function is refused', () => {
  expect(() => serialize({ call() {} })).toThrow('a function cannot be stored');
});
