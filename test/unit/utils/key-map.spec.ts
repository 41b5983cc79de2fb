import assert from 'node:assert/strict';
import { expect, it } from '@jest/globals';
import { KeyMap } from '../../../lib/utils/key-map.js';

function filled(size: number): KeyMap<object> {
  const map = new KeyMap<object>();
  for (let index = 0; index < size; index += 1) map.set(`held:${index}`, {});
  return map;
}

it.each([0, 1_000])('has the same entries as a Map while keys come and go, beside %i others', (size) => {
  const map = filled(size);
  const model = new Map(map.entries());
  for (let step = 0; step < 5_000; step += 1) {
    for (const each of [map, model]) {
      each.set(`once:${step}`, { step });
      each.delete(`once:${step - 3}`);
      each.set(`key:${step % 701}`, { step });
      each.delete(`key:${(step * 7) % 701}`);
    }
    const key = `key:${(step * 3) % 701}`;
    assert.deepEqual(map.get(key), model.get(key));
  }
  expect(Object.fromEntries(map.entries())).toStrictEqual(Object.fromEntries(model));
  expect(map.values()).toHaveLength(model.size);
});
