/** One scheduled run of a job. */
export interface Tick {
  /** An identifier that is the same on every instance. */
  readonly id: string;
  /** When the tick becomes due, in ms since the epoch. */
  readonly time: number;
  /** How long after `time` a timer that is on schedule can fire, in ms. */
  readonly window: number;
}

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

/** The prefix of all claims. No lock key can start with it, because `checkKey()` takes it for a placeholder. */
export const CLAIM_PREFIX = '<tick>:';

/** Returns the key under which a tick of a job is claimed. */
export function claimKey(jobKey: string, tick: Tick): string {
  return `${CLAIM_PREFIX}${jobKey}:${tick.id}`;
}

/** Reverses {@link claimKey}. The claim of a timeout has no time. */
export function parseClaimKey(key: string): { readonly jobKey: string; readonly time: number | undefined } {
  const end = key.lastIndexOf(':');
  const time = Number(key.slice(end + 1));
  return { jobKey: key.slice(CLAIM_PREFIX.length, end), time: Number.isNaN(time) ? undefined : time };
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

/**
 * Returns the last scheduled time at or before `firedAt`. `cron` can fire late, but not early: it checks the wall clock and sets its timer
 * again.
 */
export function cronTick(job: Pick<CronJobLike, 'cronTime'>, firedAt: Date): Tick {
  const schedule = job.cronTime as CronTime;
  if (typeof schedule.source !== 'string') return tickAt(schedule.source.toMillis());
  // Times derived from `upcoming` keep the job's time zone or UTC offset.
  const upcoming = schedule.sendAt();
  const nextAfter = (time: number): number =>
    schedule.getNextDateFrom(upcoming.plus(time - upcoming.toMillis())).toMillis();

  // `cron` only searches forward, so this steps back until it passes a scheduled time.
  const now = firedAt.getTime();
  let lookBack = CRON_RESOLUTION_MS;
  while (nextAfter(now - lookBack) > now) lookBack *= 2;
  let last = nextAfter(now - lookBack);
  for (let next = nextAfter(last); last < next && next <= now; next = nextAfter(last)) last = next;
  return tickAt(last);
}

/** Returns the next scheduled time of a running cron job, in ms since the epoch. */
export function nextCronTime(job: Pick<CronJobLike, 'cronTime'>): number {
  const schedule = job.cronTime as CronTime;
  return (typeof schedule.source === 'string' ? schedule.sendAt() : schedule.source).toMillis();
}
