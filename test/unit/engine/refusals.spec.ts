import { afterEach, expect, it, jest } from '@jest/globals';
import type { AcquireResult, LockStore } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { TestEngine } from '../../support/test-engine.js';

/** A store that always refuses, and the times at which it was polled. */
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

afterEach(() => void jest.restoreAllMocks());

it.each([
  { random: 0, factor: 0.75 },
  { random: 0.5, factor: 1 },
  { random: 1 - Number.EPSILON, factor: 1.25 },
])(
  'polls a store that refuses with a backoff from 50 ms to 500 ms, with 25 percent jitter: × $factor',
  async ({ random, factor }) => {
    jest.spyOn(Math, 'random').mockReturnValue(random);
    const asked = await refusedFor({}, 10_000);
    const pauses = asked.slice(1).map((time, index) => time - asked[index]!);
    // The poll shortly before the timeout shortens one of the last intervals.
    expect(pauses.slice(0, 6)).toEqual([50, 100, 200, 400, 500, 500].map((pause) => expect.closeTo(factor * pause)));
    expect(Math.max(...pauses)).toBeCloseTo(factor * 500);
    expect(asked.length).toBeLessThan(40);
  },
);

it("polls again after the store's retryIn", async () => {
  const asked = await refusedFor({ retryIn: 200 }, 500);
  expect(asked).toEqual([0, 200, 400]);
});

it.each([0, -1, NaN, Infinity, '10', undefined])(
  'polls at most once per millisecond, whatever retryIn is: %p',
  async (retryIn) => {
    expect((await refusedFor({ retryIn }, 100)).length).toBeLessThanOrEqual(101);
  },
);

it("polls as soon as the holder's lease expires", async () => {
  expect((await refusedFor({ retryIn: 1_000, holder: { remaining: 70 } }, 100))[1]).toBe(70);
});

it('polls once more shortly before the wait times out', async () => {
  expect(await refusedFor({ retryIn: 60_000 }, 10_000)).toEqual([0, 9_000]);
});
