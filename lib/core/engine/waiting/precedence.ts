import type { Caller } from '../calls/caller.js';
import type { HoldSet } from '../holding/hold-set.js';
import type { KeyQueue } from './key-queue.js';

/** A queue is overloaded for a call if its first waiter has waited for this fraction of the call's `wait`. */
const OVERLOADED_FROM = 3 / 4;
/**
 * After a call with precedence, its keys serve their other waiters for this many times its duration. One that has
 * failed has held its first keys in vain, and those of other processes may be doing the same.
 */
const PAUSE = { served: 2, failed: 10 };

/**
 * Now and then, lets a new call with several keys go to the front of their queues. An overloaded queue serves each
 * waiter just before its timeout, so no call would otherwise have time left to wait for a further key.
 *
 * @param queues for each key of the call in order, its queue in this process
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
