import type { DiscoveryService } from '@nestjs/core';
import type { Method } from '../../nest/method-decorator.js';
import { runtimeRefOf } from '../../nest/runtime-ref.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { ScheduledRun } from '../claims/job-run.js';
import { JobRunner } from '../job-runner.js';
import { cronTimeAfter } from '../timetable/cron-internals.js';
import {
  cronTick,
  cronTimetable,
  intervalTick,
  intervalTimetable,
  startupTick,
  type Tick,
  type Timetable,
} from '../timetable/tick.js';
import { Job } from './job.js';
import {
  copySchedule,
  replaceScheduledMethods,
  type CronJob,
  type CronOptions,
  type SchedulerRegistry,
  type SchedulerState,
} from './schedule-internals.js';

/** The cron job, interval or timeout of one method. */
interface Schedule {
  /** The schedule in words, for the start-up log. */
  readonly description: string;
  readonly type: 'cron' | 'interval' | 'timeout';
  /** `undefined` for a timeout, for which instances share no scheduled time. */
  readonly timetable: Timetable | undefined;
  /** Runs a call by the scheduler, with its tick, or with `undefined` if the application has triggered it. */
  fire(run: (tick: Tick | undefined) => unknown): unknown;
  /** Returns when the timer fires next, in ms since the epoch, or `undefined` if it is not running. */
  nextTick(bootstrappedAt: number): number | undefined;
}

/** A job that the scheduler calls. */
export interface ScheduledJob {
  readonly instance: object;
  /** The jobs of the method and of those that it overrides. */
  readonly jobs: readonly Job[];
  /** The one among {@link jobs} to which the ticks belong. */
  readonly job: Job;
  readonly method: Method;
  /** The function that the scheduler receives in place of the method. */
  readonly onTimer: Method;
  readonly schedule: Schedule;
}

/**
 * The tick in progress, and the jobs that it has not reached yet. It labels events and lets the lock be retried, but
 * never causes a call to be skipped.
 */
const tickInProgress = new AsyncContext<{ readonly run: ScheduledRun; readonly jobs: Set<Job> }>();

/**
 * Returns the job to which the ticks of a method belong. A method inherits `@OnOneInstance()` from the method that it
 * overrides.
 */
export function tickOwner(jobs: readonly Job[]): Job | undefined {
  return jobs.find(({ onOneInstance }) => onOneInstance !== undefined) ?? jobs[0];
}

/** Returns the tick of the current call of a job, or `undefined` for a direct call. */
export function takeScheduledRun(job: Job): ScheduledRun | undefined {
  const tick = tickInProgress.get();
  return tick?.jobs.delete(job) ? tick.run : undefined;
}

/**
 * Gives the scheduler, in place of each scheduled job, a function that claims the tick and then calls the job. Nothing
 * else has that function, so no other call can claim a tick.
 *
 * @param instances the providers and controllers that have jobs. The scheduler receives all others untouched
 * @param ready resolves when durable jobs may run. Their ticks can wait for the providers that they need
 */
export function interceptScheduler(
  discovery: DiscoveryService,
  instances: ReadonlySet<unknown>,
  ready: Promise<void>,
  onScheduled: (job: ScheduledJob) => void,
): SchedulerState {
  const counts = new Map<string, number>();
  // Of two schedules with one name, the scheduler drops or refuses one. Classes can share a name, and the application
  // may have given `Class.method` to another schedule, so even the first is numbered.
  const numbered = (name: string): string => {
    const count = (counts.get(name) ?? 0) + 1;
    counts.set(name, count);
    return `${name} (${count})`;
  };
  return replaceScheduledMethods(discovery, (instance, name, registry) => {
    const scheduled = instances.has(instance) ? scheduledJobOf(instance, name, registry, numbered, ready) : undefined;
    if (scheduled !== undefined) onScheduled(scheduled);
    return scheduled?.onTimer;
  });
}

/** Returns `undefined` unless the method is a job and has a schedule that is understood. */
function scheduledJobOf(
  instance: object,
  name: string,
  registry: SchedulerRegistry,
  numbered: (name: string) => string,
  ready: Promise<void>,
): ScheduledJob | undefined {
  const jobs = Job.allOf(instance, name);
  const job = tickOwner(jobs);
  const method = Reflect.get(instance, name) as Method;
  if (job === undefined) return undefined;

  const onTimer = (...args: never[]): unknown => {
    const call = (): unknown => method.apply(instance, args);
    return scheduled.schedule.fire((tick) => {
      if (tick === undefined) return call();
      const run = () => runTick(scheduled, tick, call);
      return job.durable === undefined ? run() : ready.then(run);
    });
  };
  const declared = copySchedule(method, onTimer, numbered(`${instance.constructor.name}.${name}`));
  if (declared === undefined) return undefined;
  const schedule =
    declared.type === 'cron'
      ? new CronSchedule(registry, declared.name, declared.options)
      : new TimerSchedule(registry, declared.name, declared.type, declared.delay);
  const scheduled: ScheduledJob = { instance, jobs, job, method, onTimer, schedule };
  return scheduled;
}

/** Runs what earlier ticks of a durable job have left, as the scheduler would, and keeps its cursor in the store. */
export async function catchUp(scheduled: ScheduledJob): Promise<void> {
  const { instance, job, method, schedule } = scheduled;
  const runtime = runtimeRefOf(instance, job.name).current;
  if (runtime) void JobRunner.of(runtime).watch(job.settingsFor(instance), schedule.timetable);
  await runTick(scheduled, undefined, () => method.call(instance));
}

/** Marks a call of a method with the given jobs as the run of a tick. */
export function callForTick(jobs: readonly Job[], run: ScheduledRun, call: () => unknown): unknown {
  return tickInProgress.run({ run, jobs: new Set(jobs) }, call);
}

async function runTick(scheduled: ScheduledJob, tick: Tick | undefined, call: () => unknown): Promise<unknown> {
  const { instance, job, jobs, schedule } = scheduled;
  const ref = runtimeRefOf(instance, job.name);
  const runtime = ref.current ?? (await ref.started(job.name));
  const due = { tick, timetable: schedule.timetable };
  return JobRunner.of(runtime).runTick(job.settingsFor(instance), due, (run) => callForTick(jobs, run, call));
}

class CronSchedule implements Schedule {
  readonly type = 'cron';
  readonly description: string;
  #cronJob: CronJob | undefined;
  /**
   * The latest `lastDate()` that is accounted for. Only the timer sets that date, so `fireOnTick()` leaves it
   * unchanged.
   */
  #seen: Date | null | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly name: string,
    options: CronOptions,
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
    if (!this.registry.doesExist('cron', this.name)) return undefined;
    const cronJob = this.registry.getCronJob(this.name);
    return (cronJob.isActive ?? cronJob.running) ? cronTimeAfter(cronJob, Date.now()) : undefined;
  }
}

function describeZone({ timeZone, utcOffset }: CronOptions): string {
  if (timeZone !== undefined) return `the time zone ${timeZone}`;
  if (utcOffset !== undefined) return `the time zone with utcOffset ${utcOffset}`;
  const local = new Intl.DateTimeFormat().resolvedOptions().timeZone;
  return `the time zone of this process, ${local}. Set timeZone if that can differ between instances`;
}

class TimerSchedule implements Schedule {
  readonly description: string;
  readonly timetable: Timetable | undefined;
  #firedAt: number | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly name: string,
    readonly type: 'interval' | 'timeout',
    private readonly delay: number,
  ) {
    this.description = type === 'interval' ? `every ${delay} ms` : `${delay} ms after start-up`;
    this.timetable = type === 'interval' ? intervalTimetable(delay) : undefined;
  }

  fire(run: (tick: Tick) => unknown): unknown {
    const now = (this.#firedAt = Date.now());
    return run(this.type === 'interval' ? intervalTick(now, this.delay) : startupTick(now));
  }

  nextTick(bootstrappedAt: number): number | undefined {
    const hasEnded = this.type === 'timeout' && this.#firedAt !== undefined;
    if (hasEnded || !this.registry.doesExist(this.type, this.name)) return undefined;
    return (this.#firedAt ?? bootstrappedAt) + this.delay;
  }
}
