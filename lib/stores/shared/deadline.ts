import { systemClock } from '../../core/contract/index.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';

/** Something that has to happen within a time. `dueAt` is Infinity, and `slot` 0, while it has no deadline. */
export interface Limited extends Due {
  /** The time is up. */
  onLate(): void;
}

/** One timer for all: almost no deadline is ever reached. */
const deadlines = new DueQueue<Limited>(systemClock, (now) => {
  for (const late of deadlines.takeDue(now)) expire(late);
});

/**
 * A process that was blocked runs its timers before it reads: what has come in by then is read first, also by a client that passes it on a
 * turn later.
 */
function expire(late: Limited): void {
  const { dueAt } = late;
  setImmediate(() => setImmediate(() => late.dueAt === dueAt && late.onLate()));
}

/** Calls `onLate()` after `timeout` ms, unless another deadline is set before, or {@link clearDeadline} is called. */
export function setDeadline(limited: Limited, timeout: number): void {
  deadlines.set(limited, performance.now() + timeout);
}

export function clearDeadline(limited: Limited): void {
  limited.dueAt = Infinity;
  deadlines.remove(limited);
}
