import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { canonicalKey, checkKey, checkKeys, lockKey, mapIds } from '../../../lib/core/keys/index.js';

const UUID = '9B2F6C1E-7D4A-4E0B-A3C5-5F8E1D2C7B6A';
const OBJECT_ID = '65F1A2B3C4D5E6F7A8B9C0DE';
const SEEDED = { seed: 1, numRuns: 2_000 };

const hex = (length: number) =>
  fc.string({ unit: fc.constantFrom(...'0123456789abcdefABCDEF'.split('')), minLength: length, maxLength: length });
const id = fc.oneof(
  hex(24),
  hex(32),
  fc.tuple(hex(8), hex(4), hex(4), hex(4), hex(12)).map((groups) => groups.join('-')),
);
/** Text of the parts that come closest to an ID. */
const nearMisses = fc
  .array(
    fc.oneof(
      id,
      id.map((each) => each.slice(1)),
      id.map((each) => each.slice(2)),
      hex(4),
      fc.constantFrom('-', ':', '%2D', '%3A', '%7B', 'Z', 'É'),
    ),
  )
  .map((parts) => parts.join(''));

describe('the canonical form of a key', () => {
  it.each([
    [`Order:${UUID}`, 'Order:9b2f6c1e-7d4a-4e0b-a3c5-5f8e1d2c7b6a'],
    [`Order:${UUID.replaceAll('-', '')}`, 'Order:9b2f6c1e7d4a4e0ba3c55f8e1d2c7b6a'],
    [OBJECT_ID, '65f1a2b3c4d5e6f7a8b9c0de'],
    [`A_${OBJECT_ID}/${UUID}/B`, 'A_65f1a2b3c4d5e6f7a8b9c0de/9b2f6c1e-7d4a-4e0b-a3c5-5f8e1d2c7b6a/B'],
    [lockKey`${UUID}-EU`, '9b2f6c1e%2D7d4a%2D4e0b%2Da3c5%2D5f8e1d2c7b6a-EU'],
    [lockKey`${`urn:${OBJECT_ID}`}`, 'urn%3A65f1a2b3c4d5e6f7a8b9c0de'],
    [lockKey`${`{${UUID}}`}`, '%7B9b2f6c1e-7d4a-4e0b-a3c5-5f8e1d2c7b6a}'],
  ])('of %s is %s', (key, canonical) => {
    expect(canonicalKey(key)).toBe(canonical);
  });

  it.each([
    ['a word', 'coupon:DEADBEEF-SUMMER-FESTIVAL'],
    ['23 digits', OBJECT_ID.slice(1)],
    ['25 digits', `${OBJECT_ID}A`],
    ['a SHA-256', 'AB'.repeat(32)],
    ['a ULID', '01ARZ3NDEKTSV4RRFFQ69G5FAV'],
    ['an escape and 22 digits', `%3A${OBJECT_ID.slice(2)}`],
    ['an escape and most of a UUID', `%3A${UUID.slice(2)}`],
    ['half an escape and most of a UUID', `%3A${UUID.slice(1)}`],
  ])('keeps the case of %s', (_, key) => {
    expect(canonicalKey(key)).toBe(key);
  });

  it('is the key that a template yields for the ID in lower case, whatever surrounds it', async () => {
    const text = fc.stringMatching(/^[G-Zg-z:%{<É]{0,5}$/);
    await fc.assert(
      fc.property(text, id, text, (before, value, after) => {
        const [spelled, lower] = [before + value + after, before + value.toLowerCase() + after];
        expect(canonicalKey(lockKey`Order:${spelled}`)).toBe(lockKey`Order:${lower}`);
        expect(canonicalKey(lockKey`Order:${spelled}-EU`)).toBe(lockKey`Order:${lower}-EU`);
      }),
      SEEDED,
    );
  });

  it('is its own canonical form, and differs from the key only in the case of hexadecimal digits outside escapes', async () => {
    const withoutCase = (key: string) =>
      key.replace(/%..|[A-F]/g, (match) => (match.length === 1 ? match.toLowerCase() : match));
    await fc.assert(
      fc.property(nearMisses, (key) => {
        const canonical = canonicalKey(key);
        expect(canonicalKey(canonical)).toBe(canonical);
        expect(withoutCase(canonical)).toBe(withoutCase(key));
      }),
      SEEDED,
    );
  });

  it.each(['A', 'AAAAAAAA-AAAA-', '%2D', `${'A'.repeat(31)}%`])('takes linear time for repeats of %s', (unit) => {
    const key = unit.repeat(1_000_000 / unit.length);
    const start = performance.now();
    expect(canonicalKey(key)).toHaveLength(key.length);
    // Quadratic time would be minutes.
    expect(performance.now() - start).toBeLessThan(5_000);
  });
});

it('mapIds() rewrites the IDs of a key, and nothing else', () => {
  const key = lockKey`order:${UUID}-eu:${`a:${OBJECT_ID}`}`;
  expect(mapIds(canonicalKey(key), (each) => each.toUpperCase())).toBe(key);
});

it('building and checking a key keeps its spelling, under which 0.1.0 has stored its records', () => {
  const key = `order:${UUID}`;
  expect([lockKey`order:${UUID}`, checkKey(key, 'test'), ...checkKeys([key], 'test')]).toEqual([key, key, key]);
});
