import { expect, it } from '@jest/globals';
import { KeyMap } from '../../lib/utils/key-map.js';

function filled(size: number): KeyMap<object> {
  const map = new KeyMap<object>();
  for (let index = 0; index < size; index += 1) map.set(`held:${index}`, {});
  return map;
}

it.each([0, 1_000])('has the same entries as a Map while keys come and go, beside %i others', (size) => {
  const map = filled(size);
  const model = new Map(map);
  for (let step = 0; step < 5_000; step += 1) {
    for (const each of [map, model]) {
      each.set(`key:${step % 701}`, { step });
      each.delete(`key:${(step * 7) % 701}`);
    }
    expect(map.get(`key:${(step * 3) % 701}`)).toEqual(model.get(`key:${(step * 3) % 701}`));
  }
  expect(Object.fromEntries(map)).toStrictEqual(Object.fromEntries(model));
  expect([...map.values()]).toHaveLength(model.size);
  expect(map.size).toBe(model.size);
});

it('adds and deletes one key about as fast beside 70,000 others as alone', () => {
  const time = (size: number): number => {
    const map = filled(size);
    const start = performance.now();
    for (let step = 0; step < 20_000; step += 1) {
      map.set('key', {});
      map.delete('key');
    }
    return performance.now() - start;
  };
  const fastest = (size: number): number => Math.min(time(size), time(size), time(size));
  // With a Map it is more than a hundred times slower.
  expect(fastest(70_000) / fastest(0)).toBeLessThan(20);
});
