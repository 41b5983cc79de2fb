// Turns the local times of a schedule into instants, across changes of the clocks. Times are in ms since the epoch, and
// a local time is written as if it were UTC.

export interface LocalSchedule {
  /** Whether the schedule omits some hours, and so has no ticks in the second pass of a repeated hour. */
  readonly hasFixedHours: boolean;
  /** Returns the first scheduled local time after `local`. */
  after(local: number): number;
  offsetAt(time: number): number;
  /** Returns when a timer that is set at `time` fires. */
  firingAfter(time: number): number;
}

const SECOND_MS = 1_000;
/** No change of the clocks is larger. */
const DAY_MS = 86_400_000;
/** No zone changes its clocks twice within this time. */
const STEADY_MS = 6 * DAY_MS;

/** Returns the first tick after `time`, regardless of the current time. */
export function tickAfter(schedule: LocalSchedule, time: number): number {
  let from = time;
  for (let checked = time - DAY_MS; ;) {
    const offset = schedule.offsetAt(from + 1);
    const next = schedule.after(from + offset) - offset;
    const change = changeBetween(schedule, checked, next);
    if (change === undefined) return next;
    const [before, after] = [schedule.offsetAt(change - 1), schedule.offsetAt(change)];
    const isSkipped = schedule.after(change - 1 + before) < change + after;
    const firing = isSkipped ? schedule.firingAfter(change - SECOND_MS) : -Infinity;
    // A skipped time runs when the timer fires, which differs between hemispheres, or else at the change.
    const substitute = isSkipped && (firing < change || firing >= change + after - before) ? change : firing;
    if (substitute > time) return substitute;
    const repeated = schedule.hasFixedHours ? Math.max(0, before - after) : 0;
    [from, checked] = [Math.max(from, change - 1 + repeated), change];
  }
}

function changeBetween(schedule: LocalSchedule, start: number, end: number): number | undefined {
  const offset = schedule.offsetAt(start);
  for (let low = start; low < end; low += STEADY_MS) {
    let high = Math.min(low + STEADY_MS, end);
    if (schedule.offsetAt(high) === offset) continue;
    while (high - low > SECOND_MS) {
      const middle = Math.floor((low + high) / 2);
      if (schedule.offsetAt(middle) === offset) low = middle;
      else high = middle;
    }
    return Math.floor(high / SECOND_MS) * SECOND_MS;
  }
  return undefined;
}
