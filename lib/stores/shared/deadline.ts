import { systemClock } from '../../core/contract/index.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';

/** An operation with a deadline. While it has none, `dueAt` is `Infinity` and `slot` is 0. */
export interface Expirable extends Due {
  /** Called when the deadline has passed. */
  onLate(): void;
}

/** All deadlines share one timer, because almost none of them is ever reached. */
const deadlines = new DueQueue<Expirable>(systemClock, (now) => {
  for (const operation of deadlines.takeDue(now)) expire(operation);
});

/**
 * Defers the timeout by two event loop iterations. After a stall, Node runs timers before I/O, so a reply that has
 * already arrived must be read first. Some clients deliver it one iteration later.
 */
function expire(operation: Expirable): void {
  const { dueAt } = operation;
  setImmediate(() => setImmediate(() => operation.dueAt === dueAt && operation.onLate()));
}

/** Calls `onLate()` after `timeout` ms, unless the deadline is replaced or {@link clearDeadline} is called first. */
export function setDeadline(operation: Expirable, timeout: number): void {
  deadlines.set(operation, performance.now() + timeout);
}

export function clearDeadline(operation: Expirable): void {
  operation.dueAt = Infinity;
  deadlines.remove(operation);
}
