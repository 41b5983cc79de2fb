import { describe, expect, it } from '@jest/globals';
import { pollDelay } from '../../../../lib/stores/sql/locks/sql-waiters.js';

describe('the delay between two polls', () => {
  const refused = (ahead: number, remaining?: number) =>
    ({ granted: false, ahead, holder: remaining === undefined ? undefined : { remaining } }) as const;
  const rules = { pollInterval: 20, ticketLife: 1_000 };

  it('is the poll interval with 25% jitter for the first waiter', () => {
    for (let i = 0; i < 50; i += 1) {
      const delay = pollDelay(refused(0, 30_000), rules);
      expect(delay).toBeGreaterThanOrEqual(15);
      expect(delay).toBeLessThanOrEqual(25);
    }
  });

  it('grows with the queue position, but never lets the ticket expire', () => {
    expect(pollDelay(refused(4, 30_000), rules)).toBeGreaterThanOrEqual(75);
    expect(pollDelay(refused(1_000, 30_000), rules)).toBe(250);
  });

  it('ends when the lease of the holder expires', () => {
    expect(pollDelay(refused(3, 5), rules)).toBe(6);
    expect(pollDelay(refused(0, 0.2), rules)).toBeLessThan(2);
  });

  it('grows when a process waits for very many keys', () => {
    expect(pollDelay(refused(0, 30_000), { ...rules, minInterval: 200 })).toBeGreaterThanOrEqual(150);
  });
});
