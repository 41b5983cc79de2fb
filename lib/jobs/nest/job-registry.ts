import { Inject, Injectable, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { escapingLogger } from '../../core/escaping-logger.js';
import { canonicalKey } from '../../core/keys/index.js';
import { decoratedClasses } from '../../nest/discovery/decorated-classes.js';
import { Startup, type StartupParticipant } from '../../nest/lifecycle.module.js';
import { Shutdown } from '../../nest/shutdown.js';
import { locksOf } from '../../nest/lock-metadata.js';
import { RunOnce } from '../../nest/run-once.js';
import { runKey } from '../durable/cursor.js';
import type { Timetable } from '../timetable/tick.js';
import { catchUpOnStart } from './catch-up.js';
import { isDispatcher } from './dispatch-jobs.decorator.js';
import { checkDispatcher, checkKeys, checkTicks, checkZone } from './job-checks.js';
import { jobInstancesOf, type JobInstance } from './job-instances.js';
import { Job } from './job.js';
import { checkTimer, isScheduled } from './schedule-internals.js';
import { interceptScheduler, type ScheduledMethod } from './scheduler.js';

const logger = escapingLogger('LockModule');

export interface ListedJob {
  readonly key: string;
  readonly job: Job;
  readonly nextTick: number | undefined;
  readonly timetable: Timetable | undefined;
}

/** Connects the jobs of an application to its scheduler, and validates them at start-up. */
export
@Injectable()
class JobRegistry implements StartupParticipant, OnApplicationBootstrap, OnModuleDestroy {
  private jobs: readonly JobInstance[] = [];
  private elections: readonly string[] = [];
  private keys: ReadonlySet<string> = new Set();
  private readonly scheduled: ScheduledMethod[] = [];
  /** The methods that the scheduler is to call. */
  private readonly labels = new Set<string>();
  private scheduler: ReturnType<typeof interceptScheduler> | undefined;
  private bootstrappedAt = 0;
  private endCatchUp: (() => void) | undefined;
  private onReady!: () => void;
  /** Resolves after the start-up, or at the shutdown that follows a failed one. */
  private readonly ready = new Promise<void>((resolve) => (this.onReady = resolve));

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Shutdown) private readonly shutdown: Shutdown,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  beforeInit(): void {
    const classes = [...decoratedClasses(this.discovery, this.scanner)];
    Job.requireKeys(
      classes.flatMap(({ type, methods }) => methods.flatMap(({ name }) => Job.allOf(type.prototype, name))),
    );
    const instances = new Set<unknown>();
    for (const { type, methods, registrations } of classes) {
      for (const { name, method } of methods) {
        const [label, dispatches] = [`${type.name}.${name}`, isDispatcher(type.prototype, name)];
        const isJob = Job.allOf(type.prototype, name).length > 0;
        if (isJob || dispatches || locksOf(method).length > 0) checkTimer(method, label);
        if (dispatches) checkDispatcher(method, label, isJob);
        if (!(isJob || dispatches) || !isScheduled(method) || registrations.length === 0) continue;
        this.labels.add(label);
        for (const { instance } of registrations) instances.add(instance);
      }
    }
    this.jobs = classes.flatMap(jobInstancesOf);
    this.elections = classes.flatMap(({ election }) => election?.key ?? []).map(canonicalKey);
    if (instances.size > 0)
      this.scheduler = interceptScheduler(this.discovery, instances, this.ready, (job) => this.scheduled.push(job));
  }

  afterInit(): void {
    for (const each of this.jobs)
      checkTicks(each, this.scheduler === 'present', this.scheduledOf(each.job, each.instance)?.schedule);
    const keys = this.jobs.map(({ job, instance }) => job.key.tryResolve(instance));
    checkKeys(
      this.jobs,
      keys.map((key) => key && canonicalKey(key)),
      this.elections,
    );
    this.keys = new Set(keys.flatMap((key) => (key === undefined ? [] : [key, runKey(key)])));
    if (this.scheduler === 'missing') {
      logger.warn(
        `ScheduleModule is missing, so nothing runs ${[...this.labels].join(', ')} on schedule. Import ScheduleModule.forRoot() in the root module.`,
      );
    }
    // "Declared": the scheduler starts its jobs later, and leaves out those that its options or `disabled` turn off.
    const lines = this.scheduled.map(
      ({ job, instance, label, schedule }) =>
        `${job ? `The job "${job.key.resolve(instance)}"` : label} is declared to run ${schedule.description}.`,
    );
    for (const line of new Set(lines)) logger.log(line);
  }

  @RunOnce()
  onApplicationBootstrap(): void {
    this.bootstrappedAt = Date.now();
  }

  /** Checks the schedules' time zones, and lets durable jobs catch up without delaying the start-up. */
  async afterBootstrap(): Promise<void> {
    await this.shutdown.closeOnFailure(() => this.scheduled.forEach(checkZone));
    this.onReady();
    // After the ticks that have fired in the meantime.
    await this.ready;
    this.endCatchUp = catchUpOnStart(this.scheduled, (error) => logger.error(error));
  }

  onModuleDestroy(): void {
    this.onReady();
    this.endCatchUp?.();
  }

  /** Whether a decorated method has the key, or locks it for its durable runs. */
  has(key: string): boolean {
    return this.keys.has(key);
  }

  /** Omits the jobs whose keys depend on a request. */
  list(): ListedJob[] {
    return this.jobs.flatMap(({ job, instance }) => {
      const key = job.key.tryResolve(instance);
      const schedule = this.scheduledOf(job, instance)?.schedule;
      const nextTick = schedule?.nextTick(this.bootstrappedAt);
      const timetable = nextTick === undefined ? undefined : schedule?.timetable;
      return key === undefined ? [] : [{ key, job, nextTick, timetable }];
    });
  }

  private scheduledOf(job: Job, instance: unknown): ScheduledMethod | undefined {
    return this.scheduled.find((each) => each.job === job && each.instance === instance);
  }
}
