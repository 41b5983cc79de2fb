import { describe, expect, it } from '@jest/globals';
import { keyNode, queueOf } from '../../../lib/stores/coordination/zookeeper/zookeeper-names.js';

describe('names in ZooKeeper', () => {
  it('are valid and short for any key', () => {
    const names = ['a/b', '/', '..', '', 'ключ 🔑\u0000', 'x'.repeat(100_000)].map(keyNode);
    for (const name of names) expect(name).toMatch(/^[\w-]{43}$/);
    expect(new Set(names).size).toBe(names.length);
  });

  it('sort by sequence number, even when the counter wraps around', () => {
    const owner = 'a'.repeat(32);
    const inOrder = ['2147483646', '2147483647', '-2147483648', '-2147483647'].map((number) => `${owner}-${number}`);
    for (const shuffled of [inOrder, [...inOrder].reverse(), [inOrder[2]!, inOrder[0]!, inOrder[3]!, inOrder[1]!]]) {
      expect(queueOf(shuffled).map(({ name }) => name)).toEqual(inOrder);
    }
    const aroundZero = [`${owner}--000000001`, `${owner}-0000000000`, `${owner}-0000000001`];
    expect(queueOf([...aroundZero].reverse()).map(({ name }) => name)).toEqual(aroundZero);
  });

  it('are ignored if they are not queue entries', () => {
    expect(queueOf(['x', 'lock-0000000001', `${'A'.repeat(32)}-0000000001`, `${'a'.repeat(32)}-1`])).toEqual([]);
  });
});
