import { afterAll, beforeAll, jest } from '@jest/globals';

function installFakeTimers(): void {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask'] });
  jest.setTimerTickMode({ mode: 'nextAsync' });
}

/**
 * Runs the enclosing file or `describe` block in virtual time: the clock stands still while code runs, then jumps to
 * the next timer. Elapsed times are exact and cost nothing. The clock does not wait for I/O, so do not use sockets.
 */
export function useVirtualTime(): void {
  beforeAll(installFakeTimers);
  afterAll(() => void jest.useRealTimers());
}

/** Exempts a test from {@link useVirtualTime}, because it is about the phases of the real event loop. */
export function inRealTime(test: () => Promise<void>): () => Promise<void> {
  return () => {
    jest.useRealTimers();
    return test().finally(installFakeTimers);
  };
}

/** Runs `check` as if the event loop had been blocked for `ms`: the clock has moved, but no timer has fired. */
export function afterBlocking(ms: number, check: () => void): void {
  const later = performance.now() + ms;
  const now = jest.spyOn(performance, 'now').mockReturnValue(later);
  try {
    check();
  } finally {
    now.mockRestore();
  }
}
