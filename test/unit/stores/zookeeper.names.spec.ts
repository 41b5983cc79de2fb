import { describe, expect, it } from '@jest/globals';
import { keyNode, parseEntryName } from '../../../lib/stores/coordination/zookeeper/zookeeper-names.js';

describe('names in ZooKeeper', () => {
  it('are valid and short for any key', () => {
    const names = ['a/b', '/', '..', '', 'ключ 🔑\u0000', 'x'.repeat(100_000)].map(keyNode);
    for (const name of names) expect(name).toMatch(/^[\w-]{43}$/);
    expect(new Set(names).size).toBe(names.length);
  });

  it('are exclusive entries without a place if they have another form', () => {
    for (const name of ['x', 'lock-0000000001', `${'A'.repeat(32)}-0-0000000001`, `${'a'.repeat(32)}-0-1`]) {
      expect(parseEntryName(name)).toEqual({ name, owner: name, limit: 1, sequence: undefined });
    }
  });
});
