import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { memoryRecords } from '../../../../lib/stores/memory/index.js';
import { Sweeper } from '../../../../lib/stores/sql/sweeper.js';
import { manualClock } from '../../../../lib/testing/index.js';
import { elapse } from '../../../support/time.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

it('SQL sweeps keep up with 5,000 calls a second, one at a time, and pause once the backlog is gone', async () => {
  let expired = 20_000;
  const batches: number[] = [];
  const sweeper = new Sweeper(
    async () => {
      const batch = Math.min(expired, 500);
      batches.push(batch);
      await elapse(20);
      expired -= batch;
      return batch === 500;
    },
    () => undefined,
  );
  for (let ms = 0; ms < 4_000; ms += 10) {
    expired += 50;
    sweeper.maybeSweep();
    expect(jest.getTimerCount()).toBeLessThanOrEqual(1);
    await jest.advanceTimersByTimeAsync(10);
  }
  expect(batches.findIndex((batch) => batch < 500)).toBe(batches.length - 1);
});

it('memoryRecords() spreads the deletion of a backlog over its calls', async () => {
  jest.useRealTimers();
  const clock = manualClock();
  const store = memoryRecords({ clock });
  for (let index = 0; index < 1_000; index += 1) await store.acquire(`old:${index}`, 'owner', '', 1);
  await clock.advance(60_000);
  const deletions = jest.spyOn(Map.prototype, 'delete');
  try {
    await store.acquire('first', 'owner', '', 1);
    expect(deletions.mock.calls.length).toBeLessThan(100);
    for (let index = 0; index < 200; index += 1) await store.acquire(`new:${index}`, 'owner', '', 1);
    expect(deletions).toHaveBeenCalledTimes(1_000);
  } finally {
    deletions.mockRestore();
  }
});
