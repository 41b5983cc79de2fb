import { systemClock } from '../../core/contract/index.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';

/** An operation with a deadline. While it has none, `dueAt` is `Infinity` and `slot` is 0. */
export interface Limited extends Due {
  /** Called when the deadline has passed. */
  onLate(): void;
}

/** All deadlines share one timer, because almost none of them is ever reached. */
const deadlines = new DueQueue<Limited>(systemClock, (now) => {
  for (const late of deadlines.takeDue(now)) expire(late);
});

/**
 * Defers the timeout by two event loop iterations. After a stall, Node runs timers before I/O, so a reply that has
 * already arrived must be read first. Some clients deliver it one iteration later.
 */
function expire(late: Limited): void {
  const { dueAt } = late;
  setImmediate(() => setImmediate(() => late.dueAt === dueAt && late.onLate()));
}

/** Calls `onLate()` after `timeout` ms, unless the deadline is replaced or {@link clearDeadline} is called first. */
export function setDeadline(limited: Limited, timeout: number): void {
  deadlines.set(limited, performance.now() + timeout);
}

export function clearDeadline(limited: Limited): void {
  limited.dueAt = Infinity;
  deadlines.remove(limited);
}
