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
  /** The {@link Tick.window} of its ticks. */
  readonly window: number;
  /** Returns the first scheduled time after `time`, if there is one. */
  after(time: number): number | undefined;
  /** Returns the last scheduled time at or before `time`, which must exist. */
  latest(time: number): number;
  /** Whether the timer of this process fires. */
  isRunning(): boolean;
}

/** What is due. Without a tick, a durable job runs what earlier ticks have left, and a plain job nothing. */
export interface Due {
  readonly tick: Tick | undefined;
  readonly timetable?: Timetable | undefined;
  /** The time after which the ticks of a new durable job count, if that is not now. */
  readonly since?: number | undefined;
}

export function tickAt(time: number): Tick {
  return { id: String(time), time, window: 0 };
}

/**
 * Returns the tick of an interval. Timers start with their process, so instances agree on periods counted from the
 * epoch.
 */
export function intervalTick(now: number, period: number): Tick {
  return { ...tickAt(now - (now % period)), window: period };
}

/** Returns the tick of a timeout. Instances share no scheduled time for it, so all of them compete for one claim. */
export function startupTick(now: number): Tick {
  return { id: 'startup', time: now, window: 0 };
}

/** Returns the tick of a cron job that fired at `firedAt`, or `undefined` if it should not have fired. */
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
