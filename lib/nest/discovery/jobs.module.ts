import { Inject, Injectable, Logger, Module, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { LockOptionsError } from '../../core/errors/index.js';
import { COMMON_LOCK_ADVICE, Job } from '../../core/jobs/job.js';
import { runKey } from '../../core/jobs/cursor.js';
import type { Timetable } from '../../core/jobs/tick.js';
import { canonicalKey } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { InstanceStatus } from '../jobs/instance-status.js';
import { checkTimer, isScheduled } from '../jobs/schedule-internals.js';
import { catchUp, interceptScheduler, tickOwner, type ScheduledJob } from '../jobs/scheduler.js';
import { LockLifecycleModule, Startup, type StartupParticipant } from '../lifecycle.module.js';
import { locksOf } from '../lock-metadata.js';
import { RunOnce } from '../run-once.js';
import { runtimeRefOf } from '../runtime-ref.js';
import { decoratedClasses, type DecoratedClass, type Registration } from './decorated-classes.js';

const logger = new Logger('LockModule');

/** A job on one instance of its class. */
interface JobInstance extends Registration {
  /** The name of the method. */
  readonly name: string;
  readonly method: object;
  /** `Class.method`, with the class that is provided. */
  readonly label: string;
  readonly job: Job;
  /** Whether the job would claim the ticks of the method. */
  readonly hasClaims: boolean;
  /** Whether the method has a schedule, whose ticks belong to this job. */
  readonly hasTicks: boolean;
}

export interface ListedJob {
  readonly key: string;
  readonly job: Job;
  readonly nextTick: number | undefined;
  readonly timetable: Timetable | undefined;
}

/** Connects the jobs of an application to its scheduler, and validates them at start-up. */
@Injectable()
export class JobRegistry implements StartupParticipant, OnApplicationBootstrap, OnModuleDestroy {
  private jobs: readonly JobInstance[] = [];
  private elections: readonly string[] = [];
  private keys: ReadonlySet<string> = new Set();
  private readonly scheduled: ScheduledJob[] = [];
  private scheduler: ReturnType<typeof interceptScheduler> | undefined;
  private bootstrappedAt = 0;
  private onReady!: () => void;
  /** Resolves after the start-up, or at the shutdown that follows a failed one. */
  private readonly ready = new Promise<void>((resolve) => (this.onReady = resolve));

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  /** @throws LockOptionsError if a job has no key, or a timer has a delay that Node cannot use */
  beforeInit(): void {
    const classes = [...decoratedClasses(this.discovery, this.scanner)];
    Job.requireKeys(classes.flatMap(({ methods }) => methods.flatMap(({ jobs }) => jobs)));
    for (const { type, methods } of classes) {
      for (const { name, method, jobs } of methods)
        if (jobs.length > 0 || locksOf(method).length > 0) checkTimer(method, `${type.name}.${name}`);
    }
    this.jobs = classes.flatMap(jobInstancesOf);
    this.elections = classes.flatMap(({ election }) => election?.key ?? []).map(canonicalKey);
    const instances = new Set(this.jobs.filter(({ hasTicks }) => hasTicks).map(({ instance }) => instance));
    if (instances.size > 0)
      this.scheduler = interceptScheduler(this.discovery, instances, this.ready, (job) => this.scheduled.push(job));
  }

  /** @throws LockOptionsError, LockKeyError if a job cannot claim its ticks, or shares its key by accident */
  afterInit(): void {
    for (const each of this.jobs) this.checkTicks(each);
    const keys = this.jobs.map(({ job, instance }) => job.key.tryResolve(instance));
    this.checkKeys(keys.map((key) => key && canonicalKey(key)));
    this.keys = new Set(keys.flatMap((key) => (key === undefined ? [] : [key, runKey(key)])));
    if (this.scheduler === 'missing') {
      const missed = new Set(this.jobs.filter(({ hasTicks }) => hasTicks).map(({ label }) => label));
      logger.warn(
        `ScheduleModule is missing, so nothing runs ${[...missed].join(', ')} on schedule. Import ScheduleModule.forRoot() in the root module.`,
      );
    }
    // "Declared": the scheduler starts its jobs later, and leaves out those that its options or `disabled` turn off.
    const lines = this.scheduled.map(
      ({ job, instance, schedule }) =>
        `The job "${job.key.resolve(instance)}" is declared to run ${schedule.description}.`,
    );
    for (const line of new Set(lines)) logger.log(line);
  }

  @RunOnce()
  onApplicationBootstrap(): void {
    this.bootstrappedAt = Date.now();
  }

  /** Lets the durable jobs that the scheduler has started catch up, without delaying the start-up. */
  async afterBootstrap(): Promise<void> {
    this.onReady();
    // After the ticks that have fired in the meantime.
    await this.ready;
    for (const scheduled of this.scheduled) {
      if (scheduled.job.durable === undefined || scheduled.schedule.nextTick(this.bootstrappedAt) === undefined)
        continue;
      catchUp(scheduled).catch((error: unknown) => logger.error(error));
    }
  }

  onModuleDestroy(): void {
    this.onReady();
  }

  /** Whether a decorated method has the key, or locks it for its durable runs. */
  has(key: string): boolean {
    return this.keys.has(key);
  }

  /**
   * Returns the jobs whose keys are known outside a request, each with its next tick on this instance, in ms since the
   * epoch.
   */
  list(): ListedJob[] {
    return this.jobs.flatMap(({ job, instance }) => {
      const key = job.key.tryResolve(instance);
      const schedule = this.scheduledOf(job, instance)?.schedule;
      const nextTick = schedule?.nextTick(this.bootstrappedAt);
      const timetable = nextTick === undefined ? undefined : schedule?.timetable;
      return key === undefined ? [] : [{ key, job, nextTick, timetable }];
    });
  }

  private scheduledOf(job: Job, instance: unknown): ScheduledJob | undefined {
    return this.scheduled.find((each) => each.job === job && each.instance === instance);
  }

  private checkTicks({ job, instance, name, method, isStatic, hasClaims, hasTicks }: JobInstance): void {
    if (!hasClaims) return;
    const callSite = `@OnOneInstance() on ${job.name}`;
    if (!hasTicks) {
      // An override or a mock may turn the schedule off.
      if (!job.isMethod(method)) return;
      throw optionError(
        callSite,
        'the method has no @Cron(), @Interval() or @Timeout(), so there is no tick to claim, and every instance would run each call. ' +
          'Move the decorator to the scheduled method, or use LockService.runJob() with the scheduled time. To turn a job off, leave out both decorators, or pass disabled: true to @Cron()',
      );
    }
    // The scheduler itself warns that it ignores a request-scoped provider.
    if (!isStatic || this.scheduler !== 'present') return;
    // A test may have replaced the method on the instance, and its schedule with it.
    if (!isScheduled(Reflect.get(instance as object, name) as object)) return;
    runtimeRefOf(instance, callSite);
    const schedule = this.scheduledOf(job, instance)?.schedule;
    if (schedule?.type === 'timeout' && job.durable !== undefined) {
      throw optionError(
        callSite,
        'catchUp and retries need a scheduled time that all instances share, which @Timeout() does not have. Remove them, or use @Cron()',
      );
    }
    if (schedule !== undefined) return;
    throw optionError(
      callSite,
      'the calls of this version of @nestjs/schedule cannot be identified, so every instance would run the job. ' +
        'Use a tested version (4 to 12)',
    );
  }

  /** @param keys the key of each of {@link jobs} */
  private checkKeys(keys: readonly (string | undefined)[]): void {
    for (const [index, one] of this.jobs.entries()) {
      const key = keys[index];
      // The `<this.…>` values of a request-scoped provider are unknown at start-up.
      if (key === undefined) continue;
      const other = this.jobs.find(
        (each, position) => position > index && keys[position] === key && !mayShare(one, each),
      );
      if (other?.label === one.label && other.job === one.job) {
        throw new LockOptionsError(
          `${one.label} is provided twice, by ${one.module} and ${other.module}, with the job key "${key}", so one instance would be skipped. ` +
            "Provide the class once, or add the property that distinguishes its instances to the key, as in 'sync:<this.region>'.",
        );
      }
      const rival = this.elections.includes(key) ? `@LeaderElection("${key}")` : other?.label;
      if (rival === undefined) continue;
      // With separate keys alone, jobs that were meant to exclude each other would overlap.
      const exclusion = other === undefined ? '' : ` ${COMMON_LOCK_ADVICE}.`;
      const fix =
        other?.job === one.job
          ? "They inherit one decorator, so add a property that distinguishes the classes to its key, as in 'sync:<this.region>'"
          : "Give the newer one its own key, and keep any placeholders, as in 'export:<this.region>' instead of 'sync:<this.region>'";
      throw new LockOptionsError(
        `${one.label} and ${rival} both use the key "${key}", so one would be skipped. ${fix}.${exclusion}`,
      );
    }
  }
}

function jobInstancesOf({ type, registrations, methods }: DecoratedClass): JobInstance[] {
  const found: JobInstance[] = [];
  for (const { name, method, jobs } of methods) {
    const owner = tickOwner(jobs);
    const label = `${type.name}.${name}`;
    for (const job of jobs) {
      // Any other job matters only for its lock, which a `super` call takes.
      if (job !== owner && job.withoutOverlapping === undefined) continue;
      const hasClaims = job === owner && job.onOneInstance !== undefined;
      const hasTicks = job === owner && isScheduled(method);
      for (const registration of registrations)
        found.push({ ...registration, name, method, label, job, hasClaims, hasTicks });
    }
  }
  return found;
}

/**
 * Whether two jobs with one key exclude each other on purpose. Those that would compete for the same ticks never do.
 */
function mayShare(one: JobInstance, other: JobInstance): boolean {
  const shareTicks = one.job === other.job && one.hasTicks && other.hasTicks;
  const shareClaims = one.hasClaims && other.hasClaims;
  return !shareTicks && !shareClaims;
}

/** Provides one {@link JobRegistry} for an application, however many `LockModule`s it has. */
@Module({
  imports: [DiscoveryModule, LockLifecycleModule],
  providers: [JobRegistry, InstanceStatus],
  exports: [JobRegistry, InstanceStatus],
})
export class LockJobsModule {}
