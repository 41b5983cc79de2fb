import { describe, expect, it } from '@jest/globals';
import { keyNode, parseEntryName } from '../../../../lib/stores/coordination/zookeeper/zookeeper-names.js';

describe('names in ZooKeeper', () => {
  it('are valid and short for any key', () => {
    const names = ['a/b', '/', '..', '', 'ключ 🔑\u0000', 'x'.repeat(100_000)].map(keyNode);
    for (const name of names) expect(name).toMatch(/^[\w-]{43}$/);
    expect(new Set(names).size).toBe(names.length);
  });

  it('give no place in the queue from the end of the counter on, where it repeats or wraps', () => {
    const numbers = ['0000000000', '2146999999', '2147000000', '2147483647', '-2147483648', '-000000001'];
    const places = numbers.map((number) => parseEntryName(`${'a'.repeat(32)}-${number}`).sequence);
    expect(places).toEqual([0, 2_146_999_999, undefined, undefined, undefined, undefined]);
  });

  it('are exclusive entries without a place if they have another form', () => {
    for (const name of ['x', 'lock-0000000001', `${'A'.repeat(32)}-0-0000000001`, `${'a'.repeat(32)}-0-1`]) {
      expect(parseEntryName(name)).toEqual({ name, owner: name, limit: 1, sequence: undefined });
    }
  });
});
