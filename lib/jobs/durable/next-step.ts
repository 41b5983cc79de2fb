// What a durable job does next, as a pure function of its cursor and the time.
import type { DurableJob } from '../claims/job-settings.js';
import type { Timetable } from '../timetable/tick.js';
import { MAX_FAILURES } from './control.js';
import type { Cursor } from './cursor.js';

/** Without `catchUp`, this many unclaimed ticks in a row count as a downtime, which the search skips. */
const MAX_UNCLAIMED_TICKS = 100;

/** What one call knows besides the cursor. */
export interface Outlook {
  readonly job: Pick<DurableJob, 'durable' | 'onOneInstance'>;
  readonly timetable: Timetable | undefined;
  readonly now: number;
  readonly horizon: number;
  /** The ticks that have fired here, oldest first. Without `catchUp`, only those that were claimed in time. */
  readonly fired: readonly number[];
  /** The ticks after the cursor that have no durable claim, oldest first. */
  readonly unclaimed: readonly number[];
}

/**
 * - `start`: run a tick for the first time, if it has a durable claim.
 * - `retry`: run the cursor's tick again, once its delay has passed.
 * - `recover`: record a failure, if the run has lost its lock.
 * - `drop`: list `ticks` as expired. `since` is the oldest that will not run, which may be too old to be listed.
 * - `pass`: store that no tick up to the horizon is to run.
 *
 * `cursor` is what the step writes, or for `recover` what it has found.
 */
export type Step =
  | { readonly action: 'end' }
  | { readonly action: 'start' | 'retry' | 'recover' | 'pass'; readonly cursor: Cursor }
  | { readonly action: 'drop'; readonly cursor: Cursor; readonly ticks: readonly number[]; readonly since: number };

export function nextStep(cursor: Cursor, outlook: Outlook): Step {
  const { job, horizon, now } = outlook;
  const { tick, state, attempt, retryAt = now } = cursor;
  if (tick > horizon) return { action: 'end' };
  if (state === 'running') return { action: 'recover', cursor };
  const running = { ...cursor, state: 'running', retryAt: undefined } as const;
  if (state === 'retrying') {
    if (now - retryAt > (job.durable.catchUp ?? Infinity))
      return { action: 'drop', cursor: { ...running, state: 'failed' }, ticks: [tick], since: tick };
    return { action: 'retry', cursor: { ...running, attempt: attempt + 1 } };
  }

  const next = firstWaiting(cursor, outlook);
  if (next <= horizon && next < oldestOf(outlook) && outlook.timetable && catchesUp(cursor, outlook))
    return dropExpired(cursor, next, outlook.timetable, outlook);
  if (next <= horizon)
    return { action: 'start', cursor: { ...running, tick: next, attempt: 1, ...ticksAfter(next, cursor, outlook) } };

  const passed = { ...cursor, ...ticksAfter(horizon, cursor, outlook) };
  const isCurrent = passed.next === cursor.next && passed.catchUp === cursor.catchUp;
  const isOutdated = (passed.next ?? Infinity) <= Math.min(cursor.next ?? Infinity, now);
  return isCurrent || isOutdated ? { action: 'end' } : { action: 'pass', cursor: passed };
}

/** Returns the tick to start or drop, or a time after the horizon. */
function firstWaiting(cursor: Cursor, outlook: Outlook): number {
  const { job, timetable, horizon, fired, unclaimed } = outlook;
  const { catchUp, coalesce } = job.durable;
  const oldest = catchesUp(cursor, outlook) ? -Infinity : oldestOf(outlook) - 1;
  const done = Math.max(cursor.tick, unclaimed.at(-1) ?? -Infinity, catchUp === undefined ? -Infinity : oldest);
  // After a change of the schedule, a tick can fire before the cursor's next one.
  const own = fired.find((time) => time > done) ?? Infinity;
  const skipped = unclaimed.length < MAX_UNCLAIMED_TICKS ? -Infinity : oldest;
  const from = Math.max(done, Math.min(cursor.next ?? Infinity, own) - 1, skipped);
  const first = Math.min(from < horizon ? (timetable?.after(from) ?? Infinity) : Infinity, own);
  return coalesce && timetable && first < horizon ? timetable.latest(horizon) : first;
}

function dropExpired(cursor: Cursor, since: number, timetable: Timetable, outlook: Outlook): Step {
  const tick = Math.max(since, timetable.latest(Math.max(since, Math.min(outlook.horizon, oldestOf(outlook) - 1))));
  const ticks = [tick];
  for (let time = tick; time > since && ticks.length < MAX_FAILURES;)
    ticks.unshift((time = timetable.latest(time - 1)));
  const dropped = { ...cursor, tick, attempt: 0, state: 'failed', ...ticksAfter(tick, cursor, outlook) } as const;
  return { action: 'drop', cursor: dropped, ticks, since };
}

export function afterFailure(cursor: Cursor, retryAt: number | undefined): Cursor {
  return { ...cursor, state: retryAt === undefined ? 'failed' : 'retrying', retryAt: retryAt && Math.ceil(retryAt) };
}

export function ticksAfter(
  time: number,
  cursor: Cursor | undefined,
  { job, timetable }: Pick<Outlook, 'job' | 'timetable'>,
): Pick<Cursor, 'next' | 'window' | 'catchUp'> {
  const { catchUp = cursor?.catchUp } = job.durable;
  return { next: timetable?.after(time), window: timetable?.window || undefined, catchUp };
}

/** Ticks that were missed before an instance had the option are not caught up on. */
export function catchesUp(cursor: Cursor, { job }: Pick<Outlook, 'job'>): boolean {
  return job.durable.catchUp !== undefined && cursor.catchUp !== undefined;
}

export function oldestOf({ job, timetable, now }: Pick<Outlook, 'job' | 'timetable' | 'now'>): number {
  return now - (timetable?.window ?? 0) - (job.durable.catchUp ?? job.onOneInstance.maxDelay);
}
