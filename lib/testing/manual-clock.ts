import type { Clock, Timer } from '../core/contract/index.js';

/** A clock that does not move until it is moved. */
export interface ManualClock extends Clock {
  /** Moves on by `ms`, running the timers due until then in order. What a timer starts settles before the next one runs. */
  advance(ms: number): Promise<void>;
  /** How many timers are set. */
  readonly timers: number;
}

interface Alarm {
  readonly at: number;
  readonly callback: () => void;
}

// Read before a test runner installs its fake timers.
const nextTurn = globalThis.setImmediate;

/**
 * A clock for unit tests of code that holds locks: leases, waits and renewals run out when the test says so.
 *
 * @example
 * ```ts
 * const clock = manualClock();
 * const store = memoryStore({ clock });
 * await clock.advance(30_000); // leases of 30 s that nobody renewed have run out
 * ```
 */
export function manualClock(): ManualClock {
  let now = 0;
  // Those of one time run in the order in which they were set.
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
    async advance(ms) {
      const end = now + ms;
      await settle();
      for (let alarm = nextBefore(end); alarm !== undefined; alarm = nextBefore(end)) {
        alarms.delete(alarm);
        now = Math.max(now, alarm.at);
        alarm.callback();
        await settle();
      }
      now = end;
    },
    get timers() {
      return alarms.size;
    },
  };
}

function settle(): Promise<void> {
  return new Promise((resolve) => void nextTurn(resolve));
}
