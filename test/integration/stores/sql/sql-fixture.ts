import type { LockStore } from '../../../../lib/core/contract/index.js';
import { elapse, until } from '../../../support/time.js';

/** A ttl or interval that no test outlasts, which rules out expiry or polling as the cause of a result. */
export const HOUR = 3_600_000;

/** Resolves when a PostgreSQL waiter relies on notifications. Until then, it polls every 20 ms. */
export function untilPollsStop(polls: () => number): Promise<void> {
  return until(async () => {
    const before = polls();
    await elapse(200);
    return before > 1 && polls() === before;
  });
}

/** Resolves when the store reports `count` waiters for a held key. */
export function untilQueued(store: LockStore, key: string, count = 1): Promise<void> {
  return until(async () => (await store.inspect(key))?.waiters === count);
}
