import { cronTimeAfter, dependsOnZone, isCronRunning, type CronJobLike } from '../timetable/cron-internals.js';
import {
  cronTick,
  cronTimetable,
  intervalTick,
  intervalTimetable,
  startupTick,
  type Tick,
  type Timetable,
} from '../timetable/tick.js';
import type { CronOptions, SchedulerRegistry } from './schedule-internals.js';

/** The cron job, interval or timeout of one method. */
export interface Schedule {
  readonly description: string;
  readonly type: 'cron' | 'interval' | 'timeout';
  /** `undefined` for a timeout, for which instances share no scheduled time. */
  readonly timetable: Timetable | undefined;
  readonly isRunning: boolean;
  readonly isDelayed: boolean;
  /** The time zone of this process, if instances on UTC would have other ticks. It is known once the timer exists. */
  readonly implicitZone: string | undefined;
  /** Runs a call by the scheduler. The tick is `undefined` if the application has triggered it. */
  fire(run: (tick: Tick | undefined) => unknown): unknown;
  /** Returns when the timer fires next, in ms since the epoch. */
  nextTick(bootstrappedAt: number): number | undefined;
}

export class CronSchedule implements Schedule {
  readonly type = 'cron';
  readonly description: string;
  #cronJob: CronJobLike | undefined;
  /** The latest `lastDate()` that was handled. Only the timer sets that date, and `fireOnTick()` does not. */
  #seen: Date | null | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly name: string,
    private readonly options: CronOptions,
  ) {
    const { cronTime } = options;
    this.description =
      typeof cronTime === 'string'
        ? `at "${cronTime}" in ${describeZone(options)}`
        : `at ${new Date(Number(cronTime)).toISOString()}`;
  }

  get timetable(): Timetable {
    return cronTimetable(this.#cronJob ?? this.registry.getCronJob(this.name));
  }

  get isRunning(): boolean {
    if (!this.registry.doesExist('cron', this.name)) return false;
    // The application may have registered its own `CronJob` under the name.
    const registered = this.registry.getCronJob(this.name);
    return (this.#cronJob ??= registered) === registered && isCronRunning(registered);
  }

  get isDelayed(): boolean {
    return (
      Number(this.options.initialDelay) > 0 && !this.options.disabled && this.registry.doesExist('cron', this.name)
    );
  }

  get implicitZone(): string | undefined {
    const { timeZone, utcOffset } = this.options;
    if (timeZone || typeof utcOffset === 'number' || !this.registry.doesExist('cron', this.name)) return undefined;
    return dependsOnZone(this.registry.getCronJob(this.name)) ? localZone() : undefined;
  }

  async fire(run: (tick: Tick | undefined) => unknown): Promise<unknown> {
    // If a tick passes while `cron` 4 computes its first timeout, the job fires from its constructor, before it is
    // registered.
    if (this.#cronJob === undefined && !this.registry.doesExist('cron', this.name)) await Promise.resolve();
    const cronJob = (this.#cronJob ??= this.registry.getCronJob(this.name));
    const firedAt = cronJob.lastDate();
    const hasFired = firedAt && firedAt !== this.#seen;
    const tick = hasFired ? cronTick(cronJob, firedAt) : undefined;
    // Deferred: if the next tick passes while `cron` 4 sets its timer, it fires twice in a row with the same date.
    void Promise.resolve().then(() => (this.#seen = firedAt));
    try {
      return hasFired && tick === undefined ? undefined : await run(tick);
    } finally {
      // With `waitForCompletion`, the timer sets the date during a run without calling the job.
      this.#seen = cronJob.lastDate();
    }
  }

  nextTick(): number | undefined {
    return this.isRunning ? cronTimeAfter(this.registry.getCronJob(this.name), Date.now()) : undefined;
  }
}

function describeZone({ timeZone, utcOffset }: CronOptions): string {
  if (timeZone !== undefined) return `the time zone ${timeZone}`;
  if (utcOffset !== undefined) return `the time zone with utcOffset ${utcOffset}`;
  return `the time zone of this process, ${localZone()}`;
}

function localZone(): string {
  return new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

export class TimerSchedule implements Schedule {
  readonly description: string;
  readonly timetable: Timetable | undefined;
  readonly isDelayed = false;
  readonly implicitZone = undefined;
  #firedAt: number | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly name: string,
    readonly type: 'interval' | 'timeout',
    private readonly delay: number,
  ) {
    this.description = type === 'interval' ? `every ${delay} ms` : `${delay} ms after start-up`;
    this.timetable = type === 'interval' ? intervalTimetable(delay, () => this.isRunning) : undefined;
  }

  get isRunning(): boolean {
    return (this.type === 'interval' || this.#firedAt === undefined) && this.registry.doesExist(this.type, this.name);
  }

  fire(run: (tick: Tick) => unknown): unknown {
    const now = (this.#firedAt = Date.now());
    return run(this.type === 'interval' ? intervalTick(now, this.delay) : startupTick(now));
  }

  nextTick(bootstrappedAt: number): number | undefined {
    return this.isRunning ? (this.#firedAt ?? bootstrappedAt) + this.delay : undefined;
  }
}
