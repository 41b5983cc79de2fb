import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { AsyncContext } from '../../../lib/utils/async-context.js';
import { collectGarbage } from '../../support/garbage.js';

test('each context has its own value, which lasts as long as the async call chain', async () => {
  const a = new AsyncContext<string>();
  const b = new AsyncContext<number>();
  const seen = (): unknown[] => [a.get(), b.get()];
  const inner = await a.run('outer', () =>
    b.run(1, async () => {
      await nextTurn();
      const nested = a.run('inner', seen);
      return [nested, b.run(2, seen), seen()];
    }),
  );
  expect(inner).toEqual([
    ['inner', 1],
    ['outer', 2],
    ['outer', 1],
  ]);
  expect(seen()).toEqual([undefined, undefined]);
});

test('work that reschedules itself does not retain earlier contexts', async () => {
  const a = new AsyncContext<object>();
  const b = new AsyncContext<object>();
  const values: WeakRef<object>[] = [];
  await new Promise<void>((resolve) => {
    const again = (left: number): void => {
      if (left === 0) {
        collectGarbage();
        resolve();
        return;
      }
      const value = {};
      values.push(new WeakRef(value));
      a.run(value, () => b.run({}, () => setImmediate(again, left - 1)));
    };
    again(10);
  });
  expect(values.filter((value) => value.deref() !== undefined).length).toBeLessThan(3);
});
