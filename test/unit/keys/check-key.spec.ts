import { describe, expect, it } from '@jest/globals';
import { checkKey, checkKeys, checkText, keyResolver, lockKey } from '../../../lib/core/keys/index.js';

describe('a key built by the application', () => {
  it.each([['order:<id>'], ['order:<dto.items.0.id>:x'], ['<0>'], ['order:${id}'], ['заказ:<номер>']])(
    'is refused if it contains an unsubstituted placeholder: %s',
    (key) => {
      expect(() => checkKey(key, 'withLock()')).toThrow(
        /^withLock\(\): the key '.*all calls would share one key.*lockKey`/,
      );
      expect(() => checkKeys(['a', key], 'withLock()')).toThrow(/all calls would share one key/);
      expect(checkText(key, 'acquire()')).toBe(key);
    },
  );

  it.each([['a<b'], ['a < b > c'], ['{tag}:x'], ['$5'], ['x<>y'], ['<'], ['$']])(
    'may contain special characters: %s',
    (key) => {
      expect(checkKey(key, 'withLock()')).toBe(key);
    },
  );

  it.each([['<b>'], ['${x}'], ['<script>'], ['a<b>c']])(
    'may contain any value inserted by lockKey or a template: %s',
    (value) => {
      const key = lockKey`search:${value}`;
      expect(checkKey(key, 'withLock()')).toBe(key);
      const search = (text: string) => text;
      const resolve = keyResolver('search:<0>', { method: search, named: new Map(), callSite: 'Search.run' });
      expect(resolve({ self: undefined, args: [value] as never[], request: () => undefined })).toEqual([key]);
    },
  );
});

it('refuses a sparse array', () => {
  expect(() => checkKeys(new Array(1), 'withLock()')).toThrow('the key is undefined');
});

it('lockKey analyses its literals once, however many items of a list it is called for', () => {
  let reads = 0;
  const literals = new Proxy(((parts: TemplateStringsArray, _: string) => parts)`stock:${''}`, {
    get(target, property) {
      reads += 1;
      return Reflect.get(target, property) as unknown;
    },
  });
  expect(lockKey(literals, 'a')).toBe('stock:a');
  reads = 0;
  expect([lockKey(literals, 'b:c'), lockKey(literals, 'd:e')]).toEqual(['stock:b%3Ac', 'stock:d%3Ae']);
  expect(reads).toBe(0);
});
