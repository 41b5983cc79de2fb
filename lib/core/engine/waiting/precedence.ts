import type { Caller } from '../calls/caller.js';
import type { HoldSet } from '../holding/hold-set.js';
import type { KeyQueue } from './key-queue.js';

/** A queue is overloaded once its first waiter has waited for this fraction of `wait`. */
const OVERLOADED_FROM = 3 / 4;
/**
 * After a call with precedence, its keys serve other waiters for this many times its duration. A failed call has held
 * its first keys in vain, and other processes may be doing the same.
 */
const PAUSE = { served: 2, failed: 10 };

/**
 * Occasionally lets a new call with several keys go to the front of their queues. An overloaded queue serves each
 * waiter just before its timeout, which leaves no time to wait for a further key.
 */
export function offerPrecedence(
  caller: Caller,
  wait: number,
  holds: HoldSet,
  queues: readonly (KeyQueue | undefined)[],
): void {
  const isOverloaded = (queue: KeyQueue | undefined): boolean => (queue?.longestWait ?? 0) > wait * OVERLOADED_FROM;
  if (wait === 0 || !queues.slice(0, -1).some(isOverloaded)) return;
  const passed = queues.filter((queue) => queue !== undefined);
  if (passed.some(({ nextPrecedenceAt }) => caller.since < nextPrecedenceAt)) return;
  caller.rank = -Infinity;
  for (const queue of passed) queue.nextPrecedenceAt = Infinity;
  holds.afterRelease(() => {
    const pause = caller.acquiredKeys === caller.keyCount ? PAUSE.served : PAUSE.failed;
    for (const queue of passed) queue.nextPrecedenceAt = caller.since + (1 + pause) * caller.waited;
  });
}
