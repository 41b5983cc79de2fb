// What the runs of plain and durable jobs have in common.
import type { Backend } from '../../core/engine/backend/backend.js';
import type { LockEngine } from '../../core/engine/lock-engine.js';
import type { LockEvents, LockEventSubject } from '../../core/engine/reporting/lock-events.js';
import { UNTIL_RELEASED, type LockOptions } from '../../core/options/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { JobSettings } from './job-settings.js';

/** Bounds memory if jobs are named after data. */
export const MAX_REMEMBERED_JOBS = 10_000;

export interface JobContext {
  readonly runtime: LockRuntime;
  /** In ms since the epoch. */
  readonly wallClock: () => number;
}

/** A tick that this instance is to run. Times are in ms since the epoch. */
export interface ScheduledRun {
  readonly time: number;
  /** The end of `maxDelay`, for a plain job's claimed tick. */
  readonly deadline: number | undefined;
  /** Set for a durable run, which already holds its locks and is already reported. */
  readonly attempt?: number;
}

/** The tick that a job is running, as returned by `LockService.currentTick()`. */
export interface CurrentTick {
  /** The scheduled time, in milliseconds since the epoch. It is the same for a late run and for each retry. */
  readonly scheduledAt: number;
  /** 1 for the first run of the tick, 2 for its first retry, and so on. */
  readonly attempt: number;
}

export const currentTick = new AsyncContext<CurrentTick>();

export async function reportRun<T>(
  { events, clock, jobRuns }: LockEngine,
  about: LockEvents['jobStarted'],
  body: () => T | Promise<T>,
  willRetry: (error: unknown) => boolean = () => false,
): Promise<T> {
  const run = { ...about, startedAt: clock.now() };
  jobRuns.add(run);
  events.emit('jobStarted', about);
  try {
    const result = await body();
    events.emit('jobFinished', { ...about, duration: clock.now() - run.startedAt });
    return result;
  } catch (error) {
    events.emit('jobFailed', { ...about, error, willRetry: willRetry(error) });
    throw error;
  } finally {
    jobRuns.delete(run);
  }
}

export function describeJob({ key }: JobSettings): string {
  return `the job "${key}"`;
}

export function subjectOf({ key, template }: JobSettings, backend: Backend): LockEventSubject {
  return { key, store: backend.name, template };
}

/** Overrides the module defaults that would let runs overlap, queue or end early. */
export function lockOptions({ store, template, withoutOverlapping }: Omit<JobSettings, 'key'>): LockOptions {
  const { ttl, maxHold = Infinity } = withoutOverlapping ?? {};
  return { ...UNTIL_RELEASED, store, template, ttl, maxHold, mode: 'exclusive', reentrant: false, wait: 0 };
}
