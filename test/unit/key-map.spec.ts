import { expect, it, jest } from '@jest/globals';
import { KeyMap } from '../../lib/utils/key-map.js';

function filled(size: number): KeyMap<object> {
  const map = new KeyMap<object>();
  for (let index = 0; index < size; index += 1) map.set(`held:${index}`, {});
  return map;
}

it.each([0, 1_000])('has the same entries as a Map while keys come and go, beside %i others', (size) => {
  const map = filled(size);
  const model = new Map(map);
  for (let step = 0; step < 1_500; step += 1) {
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

it('reuses the entry of a key that comes and goes in a large map, where deletions slow V8 down', () => {
  const map = filled(1_000);
  const deletion = jest.spyOn(Map.prototype, 'delete');
  for (let step = 0; step < 1_000; step += 1) {
    map.set('key', {});
    map.delete('key');
  }
  const deletions = deletion.mock.calls.length;
  deletion.mockRestore();
  expect([deletions, map.has('key')]).toEqual([0, false]);
});
