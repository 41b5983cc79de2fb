import type { Backend } from '../../core/engine/backend/backend.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import type { JobSettings } from '../claims/job-settings.js';
import { tickAt, type Timetable } from '../timetable/tick.js';
import { cursorKey, decodeCursor, isUnfinished, runKey, type Cursor } from './cursor.js';
import { inspectClaim, type Claimant } from './durable-claims.js';
import { JobStore } from './job-store.js';

/** Each tick costs a search of the schedule, and a request. */
const MAX_COUNTED_TICKS = 100;

/** The progress of a durable job, for the inspector and the CLI. Times are in ms since the epoch. */
export interface JobProgress extends Pick<Cursor, 'tick' | 'attempt' | 'instance'> {
  /** `interrupted`: the run has lost its lock, and no instance has noticed yet. */
  readonly state: Cursor['state'] | 'interrupted' | 'expired';
  readonly lastSuccess: number | null;
  readonly backlog: Backlog;
}

/** The ticks that wait for a run or a retry. */
interface Backlog {
  /** The oldest tick. If `ticks` is 0, it is older than `catchUp`, and it is unknown whether later ones wait. */
  readonly since: number | null;
  readonly ticks: number;
  readonly isExact: boolean;
}

interface KnownJob {
  readonly key: string;
  readonly backend: Backend;
  readonly options?: Pick<JobSettings, 'durable' | 'onOneInstance'> | undefined;
  readonly timetable?: Timetable | undefined;
  /** Ticks that have been claimed, oldest first. */
  readonly claimed: readonly number[];
}

/** Returns `undefined` unless the job is durable. */
export async function progressOf(runtime: LockRuntime, job: KnownJob): Promise<JobProgress | undefined> {
  const { engine } = runtime;
  const { key, backend, options } = job;
  if (options !== undefined && options.durable === undefined) return undefined;
  // Taken first, because the cursor may lack a tick that becomes due during the read.
  const now = Date.now();
  const read = () => engine.admin.inspect(backend, cursorKey(key));
  const first = await read();
  const isUnlocked =
    decodeCursor(first?.label)?.state === 'running' && !(await engine.admin.inspect(backend, runKey(key)));
  // The run may have ended since the cursor was read.
  const last = isUnlocked ? await read() : first;
  const cursor = decodeCursor(last?.label);
  if (cursor === undefined || (options === undefined && (await isPlainAgain(runtime, job, cursor)))) return undefined;
  const { tick, attempt, instance, lastSuccess = null } = cursor;
  const hasExpired = cursor.state === 'failed' && attempt === 0;
  const state = isUnlocked && last?.owner === first?.owner ? 'interrupted' : hasExpired ? 'expired' : cursor.state;
  return { tick, attempt, instance, state, lastSuccess, backlog: await backlogOf(runtime, job, cursor, now) };
}

/** A cursor outlives the deploy that removes `catchUp` and `retries`. */
async function isPlainAgain(runtime: LockRuntime, job: KnownJob, cursor: Cursor): Promise<boolean> {
  const latest = job.claimed.at(-1) ?? -Infinity;
  // A durable instance moves `next` past the tick of a plain one.
  return latest >= (cursor.next ?? cursor.tick + 1) && !(await claimantOf(runtime, job, latest))?.isDurable;
}

async function backlogOf(runtime: LockRuntime, job: KnownJob, cursor: Cursor, now: number): Promise<Backlog> {
  const { options, timetable } = job;
  const { next = Infinity, window = 0 } = cursor;
  const { catchUp } = options?.durable ?? cursor;
  const catchesUp = catchUp !== undefined && cursor.catchUp !== undefined;
  const oldest = now - window - (catchUp ?? Infinity);
  const retried = cursor.state === 'retrying' ? [cursor.tick] : [];
  if (timetable === undefined && catchesUp && next < oldest)
    return { since: retried[0] ?? next, ticks: retried.length, isExact: false };

  const due =
    timetable === undefined
      ? [...new Set([next, ...job.claimed])].filter((time) => time > cursor.tick && time >= oldest && time <= now)
      : ticksBetween(timetable, Math.max(next, oldest), now);
  const counted = due.toSorted((a, b) => a - b).slice(0, MAX_COUNTED_TICKS);
  const claimants = await Promise.all(counted.map((time) => claimantOf(runtime, job, time)));
  // A plain instance runs the ticks that it claims. One that has fired nowhere runs only with `catchUp`.
  const waiting = counted.filter((time, index) => claimants[index]?.isDurable ?? (catchesUp && time + window <= now));
  const ticks = [...retried, ...waiting];
  const hasNoLaterTick = cursor.next === undefined ? !isUnfinished(cursor) : next > now;
  const isExact = timetable === undefined ? hasNoLaterTick : counted.length < MAX_COUNTED_TICKS;
  return { since: ticks[0] ?? null, ticks: ticks.length, isExact };
}

function ticksBetween(timetable: Timetable, from: number, to: number): number[] {
  const ticks: number[] = [];
  let time = from > to ? undefined : timetable.after(from - 1);
  for (; time !== undefined && time <= to && ticks.length < MAX_COUNTED_TICKS; time = timetable.after(time))
    ticks.push(time);
  return ticks;
}

function claimantOf(runtime: LockRuntime, { key, backend }: KnownJob, time: number): Promise<Claimant | undefined> {
  return new JobStore({ runtime, wallClock: runtime.wallClock }, backend, key, () => true).persist(() =>
    inspectClaim(backend, key, tickAt(time)),
  );
}
