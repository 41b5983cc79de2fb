// The integration with `@nestjs/schedule`. It is matched by structure, because the package is optional.
import 'reflect-metadata';
import type { DiscoveryService } from '@nestjs/core';
import type { JobRunner } from '../../core/job.runner.js';
import { cronTick, intervalTick, punctualTick, startupTick, type CronJobLike, type Tick } from '../../core/job.tick.js';
import { rules } from '../../core/options/index.js';

interface CronJob extends CronJobLike {
  fireOnTick: () => unknown;
}

interface SchedulerRegistry {
  addCronJob: (name: string, job: CronJob) => void;
  getCronJobs: () => Map<string, CronJob>;
}

interface SchedulerOrchestrator {
  mountCron: () => void;
}

/** Whether a method has `@Cron()`, `@Interval()` or `@Timeout()`. */
export function isScheduled(method: object): boolean {
  return Reflect.hasMetadata('SCHEDULER_TYPE', method);
}

/** Returns the tick that the current call of a method belongs to, or `undefined` for a direct call. */
export function currentTick(method: object, jobs: JobRunner): Tick | undefined {
  const trigger = jobs.trigger.get();
  if (trigger && Reflect.hasMetadata('SCHEDULE_CRON_OPTIONS', method)) return trigger();
  if (Reflect.hasMetadata('SCHEDULE_TIMEOUT_OPTIONS', method)) return startupTick(jobs.wallClock());
  const interval = Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', method) as { timeout: number } | undefined;
  return interval && intervalTick(jobs.wallClock(), Math.max(1, interval.timeout));
}

/**
 * Makes cron jobs run their callbacks with the current tick in `jobs.trigger`. The scheduler itself passes neither the
 * scheduled time nor any sign that it is the caller. Must be called before `onApplicationBootstrap`, where the
 * scheduler registers its jobs.
 */
export function observeCronJobs(discovery: DiscoveryService, jobs: JobRunner): void {
  for (const provider of discovery.getProviders()) {
    const { prototype } = Object(provider.token) as { prototype?: unknown };
    const has = (...methods: string[]): boolean => rules.methodsMissing(prototype, methods).length === 0;
    if (has('addCronJob', 'getCronJobs', 'doesExist', 'addTimeout'))
      observeRegistry(provider.instance as SchedulerRegistry, jobs);
    if (has('mountCron', 'addCron')) observeMounting(provider.instance as SchedulerOrchestrator, jobs);
  }
}

function observeRegistry(registry: SchedulerRegistry, jobs: JobRunner): void {
  const observed = new WeakSet<CronJob>();
  const observeOnce = (cronJob: CronJob): void => {
    if (!observed.has(cronJob)) observe(cronJob, jobs);
    observed.add(cronJob);
  };
  registry.getCronJobs().forEach(observeOnce);
  const { addCronJob } = registry;
  registry.addCronJob = (name, cronJob) => {
    addCronJob.call(registry, name, cronJob);
    observeOnce(cronJob);
  };
}

/** If a tick passes while `cron` 4 computes its first timeout, the job fires from its constructor, before it is registered. */
function observeMounting(orchestrator: SchedulerOrchestrator, jobs: JobRunner): void {
  const mount = orchestrator.mountCron.bind(orchestrator);
  orchestrator.mountCron = () => jobs.trigger.run(() => punctualTick(jobs.wallClock()), mount);
}

function observe(cronJob: CronJob, { trigger }: JobRunner): void {
  const fire = cronJob.fireOnTick.bind(cronJob);
  let previous = cronJob.lastDate();
  cronJob.fireOnTick = () => {
    // Only the timer sets this date. If it is unchanged, the application has called fireOnTick().
    const firedAt = cronJob.lastDate();
    if (!firedAt || firedAt === previous) return trigger.run(undefined, fire);
    // Deferred: if the next tick passes while `cron` 4 sets its timer, it fires twice in a row with the same date.
    void Promise.resolve().then(() => (previous = firedAt));
    // Read now, because the callback may change the schedule with setTime().
    const { cronTime } = cronJob;
    return trigger.run(() => cronTick({ cronTime }, firedAt), fire);
  };
}
