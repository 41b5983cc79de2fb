import { expect, it } from '@jest/globals';
import type { AcquireResult, LockStore } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { TestEngine } from '../../support/test-engine.js';

/** A store that always refuses, and when it was asked. */
function refusing(answer: object) {
  const clock = manualClock();
  const asked: number[] = [];
  const store: LockStore = Object.assign(memoryStore({ clock }), {
    acquire: async () => {
      asked.push(clock.now());
      return { acquired: false, ...answer } as AcquireResult;
    },
  });
  return { clock, asked, process: new TestEngine(store, clock) };
}

async function refusedFor(answer: object, wait: number, step = wait): Promise<number[]> {
  const { clock, asked, process } = refusing(answer);
  const refused = expect(process.acquire('k', { wait })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  for (let time = 0; time < wait; time += step) await clock.advance(step);
  await refused;
  expect(clock.timers).toBe(0);
  await process.close();
  return asked;
}

it('asks a store that refuses after 50 ms, growing to 500 ms, give or take a quarter', async () => {
  const asked = await refusedFor({}, 10_000);
  const pauses = asked.slice(1).map((time, index) => time - asked[index]!);
  // The last one but one or two is cut short by the look before the end.
  expect(pauses.slice(0, 4).every((pause, index) => pause >= 0.75 * 50 * 2 ** index)).toBe(true);
  expect(pauses.every((pause) => pause <= 1.25 * 500)).toBe(true);
  expect(asked.length).toBeLessThan(40);
});

it('asks a store again when it says so', async () => {
  const asked = await refusedFor({ retryIn: 200 }, 500);
  expect(asked).toEqual([0, 200, 400]);
});

it.each([0, -1, NaN, Infinity, '10', undefined])(
  'asks at most once in a millisecond, whatever retryIn is: %p',
  async (retryIn) => {
    expect((await refusedFor({ retryIn }, 100)).length).toBeLessThanOrEqual(101);
  },
);

it('asks as soon as the lease of the holder is over', async () => {
  expect((await refusedFor({ retryIn: 1_000, holder: { remaining: 70 } }, 100))[1]).toBe(70);
});

it('looks once more shortly before the wait ends', async () => {
  expect(await refusedFor({ retryIn: 60_000 }, 10_000)).toEqual([0, 9_000]);
});
