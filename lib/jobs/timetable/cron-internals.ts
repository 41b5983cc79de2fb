// `CronJob` does not report for which time it has fired. Its `cronTime` can compute that, with members that are typed
// but not documented.
import { hasMethod, optionError } from '../../core/options/index.js';
import { ForgetfulMap } from '../../utils/forgetful-map.js';

/** A `CronJob` of the `cron` package, which `@nestjs/schedule` uses. */
export interface CronJobLike {
  readonly cronTime: object;
  lastDate(): Date | null | undefined;
}

/** Luxon's `DateTime`. */
interface ZonedTime {
  toMillis(): number;
  plus(ms: number): ZonedTime;
}

interface CronTime {
  readonly source: string | ZonedTime;
  sendAt(): ZonedTime;
  getNextDateFrom(start: ZonedTime): ZonedTime;
}

const CRON_RESOLUTION_MS = 1_000;

/**
 * The results of searches, by schedule, direction and second. A search takes milliseconds, and thousands of jobs can be
 * due together, whether they share a `CronJob` or each has its own.
 */
const searchResults = new ForgetfulMap<string, number>(1_000);

/**
 * Returns the last scheduled time at or before `now`, in ms since the epoch. `cron` can fire late, but not early: it
 * checks the wall clock and sets its timer again.
 *
 * @throws LockOptionsError for a version of `cron` that lacks the members
 */
export function previousCronTime(job: Pick<CronJobLike, 'cronTime'>, now: number): number {
  return search(job, now, searchBackwards);
}

/**
 * Returns the first scheduled time after `time`, in ms since the epoch, if there is one.
 *
 * @throws LockOptionsError as {@link previousCronTime} does
 */
export function cronTimeAfter(job: Pick<CronJobLike, 'cronTime'>, time: number): number | undefined {
  const next = search(job, time, searchForwards);
  return next > time ? next : undefined;
}

type NextAfter = (time: number) => number;

function search(job: Pick<CronJobLike, 'cronTime'>, time: number, find: typeof searchForwards): number {
  const schedule = scheduleOf(job);
  if (schedule === undefined) {
    throw optionError(
      'CronJob',
      'the scheduled time cannot be read from this version of cron, so the job was not run. Use a tested version (3 or 4)',
    );
  }
  if (typeof schedule.source !== 'string') return schedule.source.toMillis();
  // All properties, because the names of those that hold the time zone depend on the version of `cron`.
  const second = Math.floor(time / CRON_RESOLUTION_MS);
  const id = JSON.stringify([find === searchForwards, second, Object.entries(schedule)]);
  const found = searchResults.get(id) ?? find(nextAfterIn(schedule), time);
  searchResults.set(id, found);
  return found;
}

function nextAfterIn(schedule: CronTime): NextAfter {
  // Times derived from `upcoming` keep the job's time zone or UTC offset.
  const upcoming = schedule.sendAt();
  return (time) => schedule.getNextDateFrom(upcoming.plus(time - upcoming.toMillis())).toMillis();
}

function searchBackwards(nextAfter: NextAfter, now: number): number {
  // `cron` only searches forward, so this steps back until it passes a scheduled time.
  let lookBack = CRON_RESOLUTION_MS;
  while (nextAfter(now - lookBack) > now) lookBack *= 2;
  let last = nextAfter(now - lookBack);
  for (let next = nextAfter(last); last < next && next <= now; next = nextAfter(last)) last = next;
  return last;
}

function searchForwards(nextAfter: NextAfter, time: number): number {
  // In the hour that repeats when the clocks go back, `cron` can return a time that has passed.
  for (let ahead = 0; ; ahead = 2 * ahead || CRON_RESOLUTION_MS) {
    const next = nextAfter(time + ahead);
    if (next > time) return next;
  }
}

/**
 * Returns the next scheduled time of a running job, in ms since the epoch, if it is known. `job.nextDate()` would throw
 * for a single date that has just passed.
 */
export function nextCronTime(job: Pick<CronJobLike, 'cronTime'>): number | undefined {
  const schedule = scheduleOf(job);
  return (typeof schedule?.source === 'string' ? schedule.sendAt() : schedule?.source)?.toMillis();
}

function scheduleOf({ cronTime }: Pick<CronJobLike, 'cronTime'>): CronTime | undefined {
  const { source } = Object(cronTime) as Partial<CronTime>;
  const isUnderstood =
    typeof source === 'string'
      ? hasMethod(cronTime, 'sendAt') && hasMethod(cronTime, 'getNextDateFrom')
      : hasMethod(source, 'toMillis');
  return isUnderstood ? (cronTime as CronTime) : undefined;
}
