import { afterEach, expect, it, jest } from '@jest/globals';
import { systemClock } from '../../../lib/core/contract/index.js';
import { DueQueue, type Due } from '../../../lib/utils/due-queue.js';
import { fakeLockService } from '../../../lib/testing/index.js';

const DAY = 86_400_000;

afterEach(() => void jest.useRealTimers());

it('runs due callbacks after fake timers have been removed', async () => {
  const now = performance.now();
  const due: Due = { dueAt: 0, slot: 0 };
  const late: Due = { dueAt: 0, slot: 0 };
  const ran = new Promise<void>((resolve) => {
    const queue = new DueQueue<Due>(systemClock, (time) => {
      for (const each of queue.takeDue(time, Infinity)) if (each === late) resolve();
    });
    jest.useFakeTimers();
    jest.advanceTimersByTime(now);
    queue.set(due, performance.now() + 100);
    jest.useRealTimers();
    queue.remove(due);
    queue.set(late, performance.now() + 150);
  });
  await ran;
});

it('leaves no timer that would advance a fake clock far into the future', async () => {
  jest.useFakeTimers();
  const start = Date.now();
  await fakeLockService().withLock('k', () => 'ran');
  jest.runOnlyPendingTimers();
  expect(Date.now() - start).toBeLessThan(DAY);
});
