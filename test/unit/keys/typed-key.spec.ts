import { expect, it } from '@jest/globals';
import { isPattern, typeable, unescaped, withoutNamespace } from '../../../lib/core/keys/index.js';

const REDIS = 'cache:6379, database 0, prefix "shop"';

it.each([
  ['{shop::order:1}', REDIS, 'order:1'],
  ['"{shop::order:1}:queue"', REDIS, 'order:1'],
  ['{shop::{orders}:1}', REDIS, '{orders}:1'],
  ['shop::order:1', REDIS, 'order:1'],
  ['shop:order:1', REDIS, 'order:1'],
  ['shopping:1', REDIS, 'shopping:1'],
  ['{orders}:1', REDIS, '{orders}:1'],
  ['/locks/order:1', 'etcd:2379, prefix "/locks/"', 'order:1'],
])('%s in the store %s is %s', (typed, description, key) => expect(withoutNamespace(typed, description)).toBe(key));

it('tells patterns from ordinary keys', () => {
  const patterns = ['*:1', 'a:%', '%:1', '^a', 'a:.+', 'a:\\d', 'a:?', 'a:[0-9]', 'a:<id>'];
  const keys = ['a:x%3Ay', 'page:/a?b=1', '["POST /orders","7","a-b"]', '{orders}:1', 'price:5$'];
  expect([...patterns, ...keys].filter(isPattern)).toEqual(patterns);
});

it.each([
  ['order:7', 'order:7'],
  ['city:São Paulo', 'city:São Paulo'],
  ['order:7 ', '"order:7 "'],
  [' order:7', '" order:7"'],
  ['a  b', '"a \\u0020b"'],
  ['a\nb', '"a\\nb"'],
  ['a\u00a0b\u200b\u{e0041}', '"a\\u00a0b\\u200b\\udb40\\udc41"'],
  ['"quoted"', '"\\"quoted\\""'],
])('%j is shown as %s, and read back', (key, shown) => {
  expect(typeable(key)).toBe(shown);
  expect(unescaped(shown)).toBe(key);
});
