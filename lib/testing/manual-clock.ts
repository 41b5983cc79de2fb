import type { Clock, Timer } from '../core/contract/index.js';
import { parseDuration, type Duration } from '../core/options/duration.js';
import { endOfTurn } from '../utils/end-of-turn.js';

/** A clock that advances only when the test calls `advance()`. */
export interface ManualClock extends Clock {
  /** Advances by a duration, and runs the due timers in order, letting promises settle after each. */
  advance(by: Duration): Promise<void>;
  /** The number of pending timers. */
  readonly timers: number;
}

interface Alarm {
  readonly at: number;
  readonly callback: () => void;
}

/**
 * Creates a clock for `testLocks()` or `fakeLockService()`, so that the test decides when leases expire, waits time out
 * and renewals run. It affects neither `shutdownTimeout` nor the scheduled time of a job.
 *
 * For idempotency, use `{ ...testIdempotency(), clock, records: memoryRecords({ singleProcess: true, clock }) }`.
 *
 * A runner's fake timers can be on too. With a real server, call `useRealTimers()` before `app.close()`, because fake
 * timers would time out its requests. With Sinon or `node:test`, import this package before you enable fake timers, or
 * `init()` hangs if there is a leader.
 */
export function manualClock(): ManualClock {
  let now = 0;
  // Insertion order decides between timers with the same due time.
  const alarms = new Set<Alarm>();

  const nextBefore = (end: number): Alarm | undefined => {
    let first: Alarm | undefined;
    for (const alarm of alarms) if (alarm.at <= end && (first === undefined || alarm.at < first.at)) first = alarm;
    return first;
  };

  return {
    now: () => now,
    after(delay, callback): Timer {
      const alarm = { at: now + Math.max(0, delay), callback };
      alarms.add(alarm);
      return { cancel: () => void alarms.delete(alarm) };
    },
    async advance(by) {
      const end = now + (typeof by === 'number' ? by : parseDuration(by, { min: 0 }, 'the time', 'advance()'));
      await endOfTurn();
      for (let alarm = nextBefore(end); alarm !== undefined; alarm = nextBefore(end)) {
        alarms.delete(alarm);
        now = Math.max(now, alarm.at);
        alarm.callback();
        await endOfTurn();
      }
      now = end;
    },
    get timers() {
      return alarms.size;
    },
  };
}
