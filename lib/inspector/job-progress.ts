import { backlogSince, cursorKey, decodeCursor, type Cursor } from '../core/jobs/cursor.js';
import type { Timetable } from '../core/jobs/tick.js';
import type { LockRuntime } from '../core/runtime/lock-runtime.js';
import type { JobState } from './job-history.js';

/** Finding a tick of a cron schedule can take a millisecond. */
const MAX_COUNTED_TICKS = 100;

/** What the store knows of a durable job. Times are in milliseconds since the epoch. */
export interface JobProgress extends Pick<Cursor, 'tick' | 'attempt' | 'state' | 'instance'> {
  readonly lastSuccess: number | null;
  /** The ticks that wait for a run. Unless `isExact`, there can be more. */
  readonly backlog: { readonly since: number; readonly ticks: number; readonly isExact: boolean } | null;
}

/** @throws LockUnavailableError if the store fails */
export async function progressOf(runtime: LockRuntime, state: JobState): Promise<JobProgress | undefined> {
  const { key, store, job, timetable } = state;
  if (job !== undefined && job.durable === undefined) return undefined;
  const backend = runtime.backend(store === undefined ? undefined : { store }, 'The inspector');
  const cursor = decodeCursor((await runtime.engine.inspect(backend, cursorKey(key)))?.label);
  if (cursor === undefined) return undefined;
  const { tick, attempt, instance, lastSuccess = null } = cursor;
  return {
    tick,
    attempt,
    instance,
    state: cursor.state,
    lastSuccess,
    backlog: backlogOf(cursor, timetable, Date.now()),
  };
}

function backlogOf(cursor: Cursor, timetable: Timetable | undefined, now: number): JobProgress['backlog'] {
  const since = backlogSince(cursor, now);
  if (since === undefined) return null;
  if (timetable === undefined) return { since, ticks: 1, isExact: false };
  const { next = Infinity, catchUp = 0 } = cursor;
  const latest = now - timetable.window;
  let ticks = cursor.state === 'retrying' ? 1 : 0;
  let time = next > latest ? undefined : timetable.after(Math.max(next, latest - catchUp) - 1);
  for (; time !== undefined && time <= latest && ticks < MAX_COUNTED_TICKS; time = timetable.after(time)) ticks += 1;
  return { since, ticks, isExact: ticks < MAX_COUNTED_TICKS };
}
