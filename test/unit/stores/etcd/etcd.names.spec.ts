import { describe, expect, it } from '@jest/globals';
import { EXCLUSIVE } from '../../../../lib/core/contract/index.js';
import { entryValue, EtcdNames, limitOf } from '../../../../lib/stores/coordination/etcd/etcd-names.js';
import { parseEntryValue } from '../../../../lib/stores/coordination/queue-entry.js';

const names = new EtcdNames('lock');

describe('names', () => {
  it('are valid and distinct for any keys', () => {
    const keys = ['a/b', 'a', '', '../x', 'a\u0000b', 'ü', 'u\u0308', 'x'.repeat(10_000), 'sessions'];
    const made = keys.map((key) => names.entry(key, '77', 0, 1));
    expect(new Set(made).size).toBe(keys.length);
    for (const name of made) expect(name).toMatch(/^lock\/[0-9a-f]{64}\/77\.0\.1$/);
    for (const [index, key] of keys.entries()) {
      const { start, end } = names.queue(key);
      const inside = made.filter((name) => Buffer.from(name).compare(start) >= 0 && Buffer.from(name).compare(end) < 0);
      expect(inside.filter((name) => name.startsWith(String(start)))).toEqual([made[index]]);
    }
  });

  it('have values whose holder limit no key or label can forge', () => {
    const forged = '","limit":0}';
    const value = entryValue({ key: forged, owner: 'me', label: forged, mode: EXCLUSIVE });
    expect(limitOf({ key: Buffer.from(names.entry(forged, '77', 0, 0)), value: Buffer.from(value) })).toBe(1);
  });

  it('have values that yield an owner and a label, or nothing if malformed', () => {
    const value = entryValue({ key: 'x'.repeat(5_000), owner: 'me', label: 'hôst:1', mode: EXCLUSIVE });
    expect(value.length).toBeLessThan(1_100);
    expect(parseEntryValue(Buffer.from(value))).toEqual({ owner: 'me', label: 'hôst:1', key: 'x'.repeat(1_000) });
    for (const other of ['', '{', 'null', '7', '{"label":""}', '{"label":{},"owner":7}']) {
      expect(parseEntryValue(Buffer.from(other))).toEqual({ owner: undefined, label: undefined });
    }
  });
});
