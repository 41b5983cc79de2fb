import { describe, expect, it } from '@jest/globals';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { fencedKey, fencedRow, fencingFrom, fencingHeaders, type SqlAdapter } from '../../../lib/fencing/index.js';

const LARGEST = 2n ** 63n - 1n;

const unreachable = () => Promise.reject(new Error('a request was sent'));

function refuses(cases: [string, () => unknown, RegExp][]): void {
  it.each(cases)('refuses %s', async (_, call, message) => {
    await expect(Promise.resolve().then(call)).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringMatching(message),
    });
  });
}

describe('fencedRow()', () => {
  const db: SqlAdapter = { dialect: 'mysql', query: unreachable, execute: unreachable };
  const options = { table: 'account', where: { id: 1 } };
  const row = (overrides = {}) => fencedRow(db, 7n, { ...options, ...overrides });
  const replying = (count: unknown, rows: unknown) =>
    fencedRow({ ...db, execute: () => count as never, query: () => rows as never }, 7n, options);

  refuses([
    ['no token', () => fencedRow(db, undefined as never, options), /the fencing token is undefined/],
    ['a number', () => fencedRow(db, 7 as never, options), /the fencing token is 7/],
    ['0', () => fencedRow(db, 0n, options), /from 1 to/],
    ['a token that is too large', () => fencedRow(db, LARGEST + 1n, options), /from 1 to/],
    ['another dialect', () => fencedRow({ ...db, dialect: 'oracle' as never }, 7n, options), /db is .*adapter/s],
    ['no options', () => fencedRow(db, 7n, undefined as never), /options is undefined/],
    ['no table', () => row({ table: undefined }), /table is undefined/],
    ['SQL in a name', () => row({ fenceColumn: 'a`; DROP' }), /fenceColumn is/],
    ['an empty key', () => row({ where: {} }), /at least one column/],
    ['an undefined key', () => row({ where: { id: undefined } }), /where.id is undefined/],
    ['an object as key', () => row({ where: { id: { id: 1 } } }), /where.id is/],
    ['a read without columns', () => row().read(undefined as never), /needs the columns/],
    ['an object as value', () => row().update({ balance: { a: 1 } }), /values.balance is/],
    [
      'an array as value',
      () => fencedRow({ ...db, dialect: 'postgres' }, 7n, options).update({ items: [] }),
      /values.items is an array.*as strings/,
    ],
    ['an update of the fence', () => row().update({ FENCE: 0 }), /is the fence column/],
  ]);

  it.each(['`', '"', "'", '?', '\\', '\0'])('refuses %j in a name, where it could alter the statement', (character) => {
    expect(() => row({ where: { [`a${character}b`]: 1 } })).toThrow('must be an unquoted name');
  });

  it.each([
    [null, []],
    [1, { rows: [] }],
    [1, [[100, '7']]],
  ])('reports the results %j and %j as not understood', async (count, rows) => {
    await expect(replying(count, rows).read([])).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
  });

  it('throws an error that can be logged as JSON', async () => {
    const error = await replying(0, [])
      .update({ balance: 1 })
      .catch((reason: unknown) => reason);
    expect(error).toHaveProperty('fencingToken', 7n);
    expect(JSON.parse(JSON.stringify(error))).toMatchObject({ code: 'LOCK_FENCED', status: 409 });
  });
});

describe('fencingHeaders() and fencingFrom()', () => {
  const lock = { key: 'kasse:größe 🔑/%', fencingToken: LARGEST };

  it('carry a key and its token, in the headers of Node and of fetch', () => {
    const headers = fencingHeaders(lock);
    expect(Object.values(headers).every((value) => /^[\x21-\x7e]+$/.test(value))).toBe(true);
    expect(fencingFrom(headers)).toEqual(lock);
    expect(fencingFrom(new Headers(headers))).toEqual(lock);
  });

  it('carry the longest key, although its encoding is longer', () => {
    const longest = { ...lock, key: ':'.repeat(2_048) };
    expect(fencingFrom(fencingHeaders(longest))).toEqual(longest);
  });

  it.each<[string, Record<string, string | string[]>, RegExp]>([
    ['nothing', {}, /"fencing-token" is missing/],
    ['no key', { 'fencing-token': '7' }, /"fencing-key" is missing/],
    [
      'a repeated header',
      { 'fencing-token': ['7', '8'], 'fencing-key': 'k' },
      /"fencing-token" is \['7', '8'\]|a single string/,
    ],
    ['no number', { 'fencing-token': '1e9', 'fencing-key': 'k' }, /"fencing-token" is '1e9'.*decimal/],
    ['0', { 'fencing-token': '0', 'fencing-key': 'k' }, /"fencing-token" is '0'/],
    ['a number that is too large', { 'fencing-token': String(2n ** 63n), 'fencing-key': 'k' }, /below 2\^63/],
    ['a long key', { 'fencing-token': '7', 'fencing-key': 'k'.repeat(2_049) }, /'k{40}…'.*at most 2048 characters/],
    ['bad encoding', { 'fencing-token': '7', 'fencing-key': '%zz' }, /percent-encoded/],
  ])('refuse %s', (_, headers, message) => {
    expect(() => fencingFrom(headers)).toThrow(
      expect.objectContaining({
        code: LockErrorCode.FencingHeader,
        status: 400,
        detail: expect.stringMatching(message),
      }),
    );
  });
});

describe('fencedKey()', () => {
  const client = { eval: unreachable };
  const key = fencedKey(client, 7n, 'k');

  refuses([
    ['no client', () => fencedKey(undefined as never, 7n, 'k'), /client is undefined/],
    ['an empty key', () => fencedKey(client, 7n, ''), /key is ''/],
    ['a retain of 0', () => fencedKey(client, 7n, 'k', { retain: 0 }), /retain is 0/],
    ['no command', () => key.write(undefined as never), /is undefined/],
    ['a read that writes', () => key.read('SET', 1), /is 'SET', but must be one of/],
    ['a read that also deletes', () => key.read('GETDEL'), /is 'GETDEL', but must be one of/],
    ['NaN', () => key.write('SET', NaN), /an argument of SET is NaN/],
  ]);
});
