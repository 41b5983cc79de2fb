// The integration with `@nestjs/schedule`. It is matched by structure, because the package is optional.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import type { DiscoveryService } from '@nestjs/core';
import { Job } from '../../core/jobs/job.js';
import {
  cronTick,
  intervalTick,
  nextCronTime,
  startupTick,
  type CronJobLike,
  type Tick,
} from '../../core/jobs/tick.js';
import { rules } from '../../core/options/index.js';
import { AsyncContext } from '../../utils/async-context.js';
import { runtimeRefOf, type Method } from '../decorators/locked-method.js';

const CRON_OPTIONS = 'SCHEDULE_CRON_OPTIONS';
const INTERVAL_OPTIONS = 'SCHEDULE_INTERVAL_OPTIONS';
const TIMEOUT_OPTIONS = 'SCHEDULE_TIMEOUT_OPTIONS';
const NAME = 'SCHEDULER_NAME';
const TYPE = 'SCHEDULER_TYPE';
/** The values of `SchedulerType`. */
const [CRON, INTERVAL] = [1, 3];

interface CronOptions {
  readonly cronTime: string | object;
  readonly name?: string;
  readonly timeZone?: string;
  readonly utcOffset?: number;
}

interface CronJob extends CronJobLike {
  /** `cron` 4. */
  readonly isActive?: boolean;
  /** `cron` 2 and 3. */
  readonly running?: boolean;
}

interface SchedulerRegistry {
  doesExist(type: 'cron' | 'interval' | 'timeout', name: string): boolean;
  getCronJob(name: string): CronJob;
}

interface ScheduleExplorer {
  lookupSchedulers: (instance: object, name: string) => void;
}

/** The cron job, interval or timeout of one method. */
interface Schedule {
  /** The schedule in words, for the start-up log. */
  readonly description: string;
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
  /** The function that the scheduler receives in place of the method. */
  readonly onTimer: Method;
  readonly schedule: Schedule;
}

/** The tick in progress, and the jobs that have not reported it yet. It only labels events, and never decides whether a call runs. */
const unreported = new AsyncContext<{ readonly time: number; readonly jobs: Set<Job> }>();

/** Whether a method has `@Cron()`, `@Interval()` or `@Timeout()`. */
export function isScheduled(method: object): boolean {
  return Reflect.hasMetadata(TYPE, method);
}

/** Returns the job to which the ticks of a method belong. A method inherits `@OnOneInstance()` from the method that it overrides. */
export function tickOwner(jobs: readonly Job[]): Job | undefined {
  return jobs.find(({ onOneInstance }) => onOneInstance !== undefined) ?? jobs[0];
}

/** Returns the scheduled time of the current call of a job, or `undefined` for a direct call. */
export function takeScheduledTime(job: Job): number | undefined {
  const tick = unreported.get();
  return tick?.jobs.delete(job) ? tick.time : undefined;
}

/**
 * Gives the scheduler, in place of each scheduled job, a function that claims the tick and then calls the job. Nothing else has that
 * function, so no other call can claim a tick.
 *
 * The scheduler has no hook for this, so `lookupSchedulers()` is replaced on its explorer. That must precede `onModuleInit`.
 *
 * @param instances the providers and controllers that have jobs. The scheduler receives all others untouched
 * @returns `'missing'` if the application has no scheduler, and `'mocked'` if a test has replaced it
 */
export function interceptScheduler(
  discovery: DiscoveryService,
  instances: ReadonlySet<unknown>,
  onScheduled: (job: ScheduledJob) => void,
): 'present' | 'missing' | 'mocked' {
  const providersWith = (...methods: string[]) =>
    discovery
      .getProviders()
      .filter(
        ({ token }) => rules.methodsMissing((Object(token) as { prototype?: unknown }).prototype, methods).length === 0,
      );
  const registries = providersWith('addCronJob', 'getCronJob', 'doesExist', 'addTimeout');
  const explorers = providersWith('explore', 'lookupSchedulers');
  // A test can provide a registry without a scheduler.
  if (explorers.length === 0 && !registries.some(({ host }) => host?.name === 'ScheduleModule')) return 'missing';

  for (const { instance, host, token } of explorers) {
    if (!(instance instanceof (token as new () => unknown))) return 'mocked';
    const explorer = instance as ScheduleExplorer;
    // Each ScheduleModule.forRoot() can have an explorer and a registry of its own.
    const registry = registries.find((provider) => provider.host === host)?.instance as SchedulerRegistry;
    const lookup = explorer.lookupSchedulers.bind(explorer);
    explorer.lookupSchedulers = (provider, name) => {
      const scheduled = instances.has(provider) ? scheduledJobOf(provider, name, registry) : undefined;
      if (scheduled !== undefined) onScheduled(scheduled);
      lookup(
        scheduled ? (Object.create(provider, { [name]: { value: scheduled.onTimer } }) as object) : provider,
        name,
      );
    };
  }
  return 'present';
}

/** Returns `undefined` unless the method is a job and has a schedule. */
function scheduledJobOf(instance: object, name: string, registry: SchedulerRegistry): ScheduledJob | undefined {
  const jobs = Job.allOf(instance, name);
  const job = tickOwner(jobs);
  const method = Reflect.get(instance, name) as Method;
  if (job === undefined || !isScheduled(method)) return undefined;

  const onTimer = (...args: never[]): unknown => {
    const call = (): unknown => method.apply(instance, args);
    return scheduled.schedule.fire((tick) => (tick === undefined ? call() : runTick(scheduled, tick, call)));
  };
  for (const key of Reflect.getMetadataKeys(method) as unknown[])
    Reflect.defineMetadata(key, Reflect.getMetadata(key, method), onTimer);
  const scheduled: ScheduledJob = { instance, jobs, job, onTimer, schedule: scheduleOf(onTimer, registry) };
  return scheduled;
}

async function runTick({ instance, job, jobs }: ScheduledJob, tick: Tick, call: () => unknown): Promise<unknown> {
  const ref = runtimeRefOf(instance, job.name);
  const runtime = ref.current ?? (await ref.started(job.name));
  return runtime.jobs.runTick(job.settingsFor(instance), tick, () =>
    unreported.run({ time: tick.time, jobs: new Set(jobs) }, call),
  );
}

/** Reads the schedule from the metadata of `onTimer`. An unnamed one gets a random name, as from the scheduler, to find it in the registry. */
function scheduleOf(onTimer: object, registry: SchedulerRegistry): Schedule {
  const metadata = (key: string): unknown => Reflect.getMetadata(key, onTimer);
  if (metadata(TYPE) === CRON) {
    const options = metadata(CRON_OPTIONS) as CronOptions;
    const name = options.name || randomUUID();
    Reflect.defineMetadata(CRON_OPTIONS, { ...options, name }, onTimer);
    return new CronSchedule(registry, name, options);
  }
  const name = (metadata(NAME) as string | undefined) ?? randomUUID();
  Reflect.defineMetadata(NAME, name, onTimer);
  const type = metadata(TYPE) === INTERVAL ? 'interval' : 'timeout';
  const { timeout } = metadata(type === 'interval' ? INTERVAL_OPTIONS : TIMEOUT_OPTIONS) as { timeout: number };
  return new TimerSchedule(registry, name, type, Math.max(1, timeout));
}

class CronSchedule implements Schedule {
  readonly description: string;
  #cronJob: CronJob | undefined;
  /** The latest `lastDate()` that is accounted for. Only the timer sets that date, so `fireOnTick()` leaves it unchanged. */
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

  async fire(run: (tick: Tick | undefined) => unknown): Promise<unknown> {
    // If a tick passes while `cron` 4 computes its first timeout, the job fires from its constructor, before it is registered.
    if (this.#cronJob === undefined && !this.registry.doesExist('cron', this.name)) await Promise.resolve();
    const cronJob = (this.#cronJob ??= this.registry.getCronJob(this.name));
    const firedAt = cronJob.lastDate();
    const tick = firedAt && firedAt !== this.#seen ? cronTick(cronJob, firedAt) : undefined;
    // Deferred: if the next tick passes while `cron` 4 sets its timer, it fires twice in a row with the same date.
    void Promise.resolve().then(() => (this.#seen = firedAt));
    try {
      return await run(tick);
    } finally {
      // With `waitForCompletion`, the timer sets the date during a run without calling the job.
      this.#seen = cronJob.lastDate();
    }
  }

  nextTick(): number | undefined {
    if (!this.registry.doesExist('cron', this.name)) return undefined;
    const cronJob = this.registry.getCronJob(this.name);
    return (cronJob.isActive ?? cronJob.running) ? nextCronTime(cronJob) : undefined;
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
  #firedAt: number | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly name: string,
    private readonly type: 'interval' | 'timeout',
    private readonly delay: number,
  ) {
    this.description = type === 'interval' ? `every ${delay} ms` : `${delay} ms after start-up`;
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
