import { describe, expect, it } from '@jest/globals';
import { slotOf } from '../../../../lib/stores/redis/client/redis-client.js';
import { RedisKeys } from '../../../../lib/stores/redis/store/redis-keys.js';

const KEYS = ['order:1', 'a}b', '}', '{x}', 'ключ 🔑', 'with space', ':'];

describe('in a cluster', () => {
  const keys = new RedisKeys('lock', { clustered: true });

  it.each(KEYS)('puts the Redis keys of %j in one slot', (key) => {
    const slots = [keys.lock(key), keys.queue(key), keys.fence(key)].map(slotOf);
    expect(new Set(slots).size).toBe(1);
    expect(keys.slot(key)).toBe(slots[0]);
  });

  it('uses at most one counter per slot, with the same name in every process', () => {
    const all = Array.from({ length: 17_000 }, (_, index) => `key ${index}`);
    const found = all.map((key) => keys.fence(key));
    expect(new Set(found).size).toBeLessThanOrEqual(16_384);
    // Another process meets the keys in another order.
    const other = new RedisKeys('lock', { clustered: true });
    expect(
      all
        .toReversed()
        .map((key) => other.fence(key))
        .join(),
    ).toBe(found.toReversed().join());
  });

  it('never names a counter like a lock', () => {
    expect(keys.fence('order:1')).toMatch(/^\{lock#\d+\}::fence$/);
  });
});

it('uses one counter and one renewal group if clustering is off', () => {
  const keys = new RedisKeys('lock', { clustered: false });
  expect(new Set(KEYS.map((key) => keys.fence(key)))).toEqual(new Set(['{lock}::fence']));
  expect(new Set(KEYS.map((key) => keys.slot(key)))).toEqual(new Set([0]));
});
