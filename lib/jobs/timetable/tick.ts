import { cronTimeAfter, isExtraFiring, isCronRunning, previousCronTime, type CronJobLike } from './cron-internals.js';

/** One scheduled run of a job. */
export interface Tick {
  /** An identifier that is the same on every instance. */
  readonly id: string;
  /** When the tick becomes due, in ms since the epoch. */
  readonly time: number;
  /** How long after `time` a timer that is on schedule can fire, in ms. */
  readonly window: number;
}

/** All scheduled times of a job. */
export interface Timetable {
  readonly window: number;
  after(time: number): number | undefined;
  /** Returns the last scheduled time at or before `time`, which must exist. */
  latest(time: number): number;
  isRunning(): boolean;
}

/** Without a tick, a durable job runs its backlog, and a plain job nothing. */
export interface Due {
  readonly tick: Tick | undefined;
  readonly timetable?: Timetable | undefined;
  /** When the ticks of a new durable job begin to count. Default: now. */
  readonly since?: number | undefined;
}

export function tickAt(time: number): Tick {
  return { id: String(time), time, window: 0 };
}

/** Timers start with their process, so instances agree on periods counted from the epoch. */
export function intervalTick(now: number, period: number): Tick {
  return { ...tickAt(now - (now % period)), window: period };
}

/** Instances share no scheduled time for a timeout, so all of them compete for one claim. */
export function startupTick(now: number): Tick {
  return { id: 'startup', time: now, window: 0 };
}

/** Returns `undefined` if the job should not have fired. */
export function cronTick(job: Pick<CronJobLike, 'cronTime'>, firedAt: Date): Tick | undefined {
  const time = previousCronTime(job, firedAt.getTime());
  return isExtraFiring(job, firedAt.getTime(), time) ? undefined : tickAt(time);
}

export function cronTimetable(job: CronJobLike): Timetable {
  return {
    window: 0,
    after: (time) => cronTimeAfter(job, time),
    latest: (time) => previousCronTime(job, time),
    isRunning: () => isCronRunning(job),
  };
}

export function intervalTimetable(period: number, isRunning: () => boolean): Timetable {
  const after = (time: number): number => {
    const next = intervalTick(time + period, period).time;
    // A fractional period can be rounded down.
    return next > time ? next : intervalTick(time + 1.5 * period, period).time;
  };
  return { window: period, after, latest: (time) => intervalTick(time, period).time, isRunning };
}
