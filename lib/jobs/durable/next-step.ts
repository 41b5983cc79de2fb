// What a durable job does next, as a pure function of its cursor and the time.
import type { DurableJob } from '../claims/job-settings.js';
import type { Timetable } from '../timetable/tick.js';
import { isUnfinished, type Cursor } from './cursor.js';

/** What one call knows besides the cursor. Times are in ms since the epoch. */
export interface Outlook {
  readonly job: Pick<DurableJob, 'durable' | 'onOneInstance'>;
  readonly timetable: Timetable | undefined;
  readonly now: number;
  /** Later ticks have calls of their own. */
  readonly horizon: number;
  /** The tick that has fired. */
  readonly own: number | undefined;
  /** The ticks up to this time have turned out to have no durable claim. */
  readonly searched: number;
}

/**
 * - `start`: run a tick for the first time, if it has a durable claim.
 * - `retry`: run the cursor's tick again, once its delay has passed.
 * - `recover`: record a failure, if the run has lost its lock.
 * - `pass`: store that no tick up to the horizon is to run.
 *
 * `cursor` is what the step writes first.
 */
export type Step =
  { readonly action: 'end' } | { readonly action: 'start' | 'retry' | 'recover' | 'pass'; readonly cursor: Cursor };

export function nextStep(cursor: Cursor, outlook: Outlook): Step {
  const { horizon, now } = outlook;
  if (cursor.tick > horizon) return { action: 'end' };
  if (cursor.state === 'running') return { action: 'recover', cursor: afterFailure(cursor, outlook) };
  const running = { ...cursor, state: 'running', retryAt: undefined } as const;
  if (isUnfinished(cursor)) return { action: 'retry', cursor: { ...running, attempt: cursor.attempt + 1 } };
  const tick = nextTick(cursor, outlook);
  if (tick <= horizon)
    return { action: 'start', cursor: { ...running, tick, attempt: 1, ...ticksAfter(tick, cursor, outlook) } };
  const passed = { ...cursor, ...ticksAfter(horizon, cursor, outlook) };
  const isCurrent = passed.next === cursor.next && passed.catchUp === cursor.catchUp;
  const isOutdated = (passed.next ?? Infinity) <= Math.min(cursor.next ?? Infinity, now);
  return isCurrent || isOutdated ? { action: 'end' } : { action: 'pass', cursor: passed };
}

function nextTick(cursor: Cursor, outlook: Outlook): number {
  const { timetable, horizon, own = Infinity, searched } = outlook;
  const first = Math.min(cursor.next ?? Infinity, own);
  const time = Math.max(cursor.tick, first - 1, oldestOf(outlook) - 1, searched);
  return time < horizon ? Math.min(timetable?.after(time) ?? Infinity, own) : Infinity;
}

export function afterFailure(cursor: Cursor, { job, now }: Pick<Outlook, 'job' | 'now'>): Cursor {
  const { retries, retryDelay } = job.durable;
  if (cursor.attempt > retries) return { ...cursor, state: 'failed' };
  return { ...cursor, state: 'retrying', retryAt: Math.ceil(now + retryDelay) };
}

/** Returns what a cursor says of the ticks after `time`. */
export function ticksAfter(
  time: number,
  cursor: Cursor | undefined,
  { job, timetable }: Pick<Outlook, 'job' | 'timetable'>,
): Pick<Cursor, 'next' | 'window' | 'catchUp'> {
  const { catchUp = cursor?.catchUp } = job.durable;
  return { next: timetable?.after(time), window: timetable?.window || undefined, catchUp };
}

/** Returns the time of the oldest tick that may still start. */
export function oldestOf({ job, timetable, now }: Pick<Outlook, 'job' | 'timetable' | 'now'>): number {
  return now - (timetable?.window ?? 0) - (job.durable.catchUp ?? job.onOneInstance.maxDelay);
}
