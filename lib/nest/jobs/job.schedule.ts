// The integration with `@nestjs/schedule`. It is matched by structure, because the package is optional.
import 'reflect-metadata';
import type { DiscoveryService } from '@nestjs/core';
import type { JobRunner } from '../../core/job.runner.js';
import { cronTick, intervalTick, startupTick, type CronJobLike, type Tick } from '../../core/job.tick.js';
import { rules } from '../../core/options/index.js';

interface CronJob extends CronJobLike {
  fireOnTick: () => unknown;
}

interface SchedulerRegistry {
  addCronJob: (name: string, job: CronJob) => void;
}

/** Whether a method has `@Cron()`, `@Interval()` or `@Timeout()`. */
export function isScheduled(method: object): boolean {
  return Reflect.hasMetadata('SCHEDULER_TYPE', method);
}

/** Returns the tick that the current call of a method belongs to, or `undefined` for a direct call. */
export function currentTick(method: object, jobs: JobRunner): Tick | undefined {
  if (Reflect.hasMetadata('SCHEDULE_CRON_OPTIONS', method)) return jobs.trigger.get();
  if (Reflect.hasMetadata('SCHEDULE_TIMEOUT_OPTIONS', method)) return startupTick(jobs.wallClock());
  const interval = Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', method) as { timeout: number } | undefined;
  return interval && intervalTick(jobs.wallClock(), Math.max(1, interval.timeout));
}

/**
 * Makes cron jobs run their callbacks with the tick in `jobs.trigger`: the scheduler itself tells a method neither the scheduled time nor
 * that it is the caller. Must be called before `onApplicationBootstrap`, where the scheduler registers its jobs.
 */
export function observeCronJobs(discovery: DiscoveryService, jobs: JobRunner): void {
  for (const provider of discovery.getProviders()) {
    const { prototype } = Object(provider.token) as { prototype?: unknown };
    if (rules.methodsMissing(prototype, ['addCronJob', 'getCronJobs', 'doesExist', 'addTimeout']).length > 0) continue;
    const registry = provider.instance as SchedulerRegistry;
    const { addCronJob } = registry;
    registry.addCronJob = (name, cronJob) => {
      addCronJob.call(registry, name, cronJob);
      observe(cronJob, jobs);
    };
  }
}

function observe(cronJob: CronJob, { trigger }: JobRunner): void {
  const fire = cronJob.fireOnTick.bind(cronJob);
  let previous = cronJob.lastDate();
  cronJob.fireOnTick = () => {
    // Only the timer sets this date. If it is unchanged, the application has called fireOnTick().
    const firedAt = cronJob.lastDate();
    const tick = firedAt && firedAt !== previous ? cronTick(cronJob, firedAt) : undefined;
    previous = firedAt;
    return trigger.run(tick, fire);
  };
}
