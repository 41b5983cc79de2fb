// `CronJob` does not report for which time it has fired. Its `cronTime` can compute that, with members that are typed
// but not documented. Around a change of the clocks, it also finds times that the expression does not have, so it is
// asked only for local times.
import { hasMethod, optionError } from '../../core/options/index.js';
import { ForgetfulMap } from '../../utils/forgetful-map.js';
import { tickAfter } from './local-time.js';

/** A `CronJob` of the `cron` package, which `@nestjs/schedule` uses. */
export interface CronJobLike {
  readonly cronTime: object;
  lastDate(): Date | null | undefined;
}

/** Luxon's `DateTime`. */
interface ZonedTime {
  /** In minutes. */
  readonly offset: number;
  toMillis(): number;
  toUTC(): ZonedTime;
  plus(ms: number): ZonedTime;
}

interface CronTime {
  readonly source: string | ZonedTime;
  /** Each field has its values as keys. */
  readonly minute: object;
  readonly hour: object;
  readonly dayOfMonth: object;
  readonly month: object;
  readonly dayOfWeek: object;
  sendAt(): ZonedTime;
  getNextDateFrom(start: ZonedTime): ZonedTime;
}

const CRON_RESOLUTION_MS = 1_000;
const MINUTE_MS = 60_000;

/**
 * Caches searches, which take milliseconds, because thousands of jobs can be due together. It is keyed by the class of
 * `CronTime`, because an application can have two versions of `cron`.
 */
const searchResults = new WeakMap<object, Map<string, number>>();

/**
 * Returns the last scheduled time at or before `now`. `cron` can fire late, but not early, because it checks the wall
 * clock and sets its timer again.
 */
export function previousCronTime(job: Pick<CronJobLike, 'cronTime'>, now: number): number {
  return search(job, now, 'previous');
}

export function cronTimeAfter(job: Pick<CronJobLike, 'cronTime'>, time: number): number | undefined {
  const next = search(job, time, 'next');
  return next > time ? next : undefined;
}

/**
 * Whether `cron` has fired for a time that is no tick, as it does when the clocks go back: an hour early, or in the
 * second pass of the repeated hour.
 */
export function isExtraFiring(job: Pick<CronJobLike, 'cronTime'>, firedAt: number, latest: number): boolean {
  if (firedAt - latest < CRON_RESOLUTION_MS) return false;
  const scheduled = search(job, Math.max(latest, firedAt - MINUTE_MS), 'firing');
  return latest < scheduled && scheduled <= firedAt;
}

/** Whether the job would have other ticks on UTC, in winter or in summer. */
export function dependsOnZone(job: Pick<CronJobLike, 'cronTime'>): boolean {
  const schedule = scheduleOf(job);
  if (typeof schedule?.source !== 'string') return false;
  const { minute, hour, dayOfMonth, month, dayOfWeek } = schedule;
  const hasEveryHour = [hour, dayOfMonth, month, dayOfWeek].flatMap(Object.keys).length === 24 + 31 + 12 + 7;
  const zoned = schedule.sendAt();
  return [0, 6].some((monthIndex) => {
    const { offset } = at(zoned, Date.UTC(new Date().getUTCFullYear(), monthIndex));
    const keepsMinutes = Object.keys(minute).every((each) => (Number(each) + Math.abs(offset)) % 60 in minute);
    return offset !== 0 && !(hasEveryHour && keepsMinutes);
  });
}

/** `cron` 4 has renamed the property. */
export function isCronRunning(job: CronJobLike): boolean {
  const { isActive, running } = job as { readonly isActive?: boolean; readonly running?: boolean };
  return isActive ?? running ?? false;
}

type NextAfter = (time: number) => number;

const SEARCHES = {
  previous: (schedule: CronTime, time: number) => searchBackwards(nextAfterIn(schedule), time),
  next: (schedule: CronTime, time: number) => nextAfterIn(schedule)(time),
  firing: (schedule: CronTime, time: number) => schedule.getNextDateFrom(at(schedule.sendAt(), time)).toMillis(),
};

function search(job: Pick<CronJobLike, 'cronTime'>, time: number, kind: keyof typeof SEARCHES): number {
  const schedule = scheduleOf(job);
  if (schedule === undefined) {
    throw optionError(
      'CronJob',
      'the scheduled time cannot be read from this version of cron, so the job was not run. Use a tested version (3 to 5)',
    );
  }
  if (typeof schedule.source !== 'string') return schedule.source.toMillis();
  // The names of the properties that hold the time zone depend on the version of `cron`.
  const settings = Object.entries(schedule).filter(([, value]) => typeof value !== 'object');
  const id = `${kind} ${Math.floor(time / CRON_RESOLUTION_MS)} ${settings.join()}`;
  const results = searchResults.getOrInsertComputed(schedule.constructor, () => new ForgetfulMap(1_000));
  const found = results.get(id) ?? SEARCHES[kind](schedule, time);
  results.set(id, found);
  return found;
}

function at(zoned: ZonedTime, time: number): ZonedTime {
  return zoned.plus(time - zoned.toMillis());
}

function nextAfterIn(schedule: CronTime): NextAfter {
  const zoned = schedule.sendAt();
  const utc = zoned.toUTC();
  const local = {
    hasFixedHours: Object.keys(schedule.hour).length < 24,
    after: (time: number) => schedule.getNextDateFrom(at(utc, time)).toMillis(),
    offsetAt: (time: number) => at(zoned, time).offset * MINUTE_MS,
    firingAfter: (time: number) => schedule.getNextDateFrom(at(zoned, time)).toMillis(),
  };
  return (time) => tickAfter(local, time);
}

/** `cron` only searches forward, so this steps back past a scheduled time, and then bisects. */
function searchBackwards(nextAfter: NextAfter, now: number): number {
  let lookBack = CRON_RESOLUTION_MS;
  while (nextAfter(now - lookBack) > now) lookBack *= 2;
  let last = nextAfter(now - lookBack);
  for (let end = now, next = nextAfter(last); next <= now; next = nextAfter(last)) {
    const middle = Math.floor((next + end) / 2);
    const later = nextAfter(middle);
    [last, end] = later <= now ? [later, end] : [next, middle];
  }
  return last;
}

function scheduleOf({ cronTime }: Pick<CronJobLike, 'cronTime'>): CronTime | undefined {
  const { source } = Object(cronTime) as Partial<CronTime>;
  const isUnderstood =
    typeof source === 'string'
      ? hasMethod(cronTime, 'sendAt') && hasMethod(cronTime, 'getNextDateFrom')
      : hasMethod(source, 'toMillis');
  return isUnderstood ? (cronTime as CronTime) : undefined;
}
