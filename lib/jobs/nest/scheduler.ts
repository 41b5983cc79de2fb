import type { DiscoveryService } from '@nestjs/core';
import type { Method } from '../../nest/method-decorator.js';
import { runtimeRefOf } from '../../nest/runtime-ref.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { ScheduledRun } from '../claims/job-run.js';
import { dispatched, JobRunner } from '../job-runner.js';
import type { Due } from '../timetable/tick.js';
import { isDispatcher } from './dispatch-jobs.decorator.js';
import { Job } from './job.js';
import { copySchedule, replaceScheduledMethods, type SchedulerState } from './schedule-internals.js';
import { CronSchedule, TimerSchedule, type Schedule } from './schedules.js';

/** A job or a `@DispatchJobs()` method that the scheduler calls. */
export interface ScheduledMethod {
  readonly instance: object;
  /** `Class.method` */
  readonly label: string;
  /** `undefined` for `@DispatchJobs()`. */
  readonly job: Job | undefined;
  readonly schedule: Schedule;
  run(due: Omit<Due, 'timetable'>): Promise<unknown>;
}

/**
 * The tick in progress, and the jobs that it has not reached yet. It labels events and lets the lock be retried, but
 * never skips a call.
 */
const tickInProgress = new AsyncContext<{ readonly run: ScheduledRun; readonly jobs: Set<Job> }>();

/** Returns the job that owns a method's ticks. An overriding method inherits `@OnOneInstance()`. */
export function tickOwner(jobs: readonly Job[]): Job | undefined {
  return jobs.find(({ onOneInstance }) => onOneInstance !== undefined) ?? jobs[0];
}

/** Returns the tick of the current call, or `undefined` for a direct call. */
export function takeScheduledRun(job: Job): ScheduledRun | undefined {
  const tick = tickInProgress.get();
  return tick?.jobs.delete(job) ? tick.run : undefined;
}

/**
 * Gives the scheduler, in place of each job, a function that claims the tick and calls the job. Nothing else has that
 * function, so no other call can claim a tick. Durable jobs wait for `ready`, when their providers have started.
 */
export function interceptScheduler(
  discovery: DiscoveryService,
  instances: ReadonlySet<unknown>,
  ready: Promise<void>,
  onScheduled: (method: ScheduledMethod) => void,
): SchedulerState {
  const counts = new Map<string, number>();
  // The scheduler drops or refuses a duplicate name. Classes can share a name, and the application may have given
  // `Class.method` to another schedule, so even the first is numbered.
  const numbered = (name: string): string => {
    const count = (counts.get(name) ?? 0) + 1;
    counts.set(name, count);
    return `${name} (${count})`;
  };
  return replaceScheduledMethods(discovery, (instance, name, registry) => {
    const jobs = instances.has(instance) ? Job.allOf(instance, name) : undefined;
    if (jobs === undefined || (jobs.length === 0 && !isDispatcher(instance, name))) return undefined;
    const job = tickOwner(jobs);
    const method = Reflect.get(instance, name) as Method;
    const label = `${instance.constructor.name}.${name}`;
    const run = async (due: Omit<Due, 'timetable'>, args: never[] = []): Promise<unknown> => {
      const call = (): unknown => method.apply(instance, args);
      if (job === undefined || job.durable !== undefined) await ready;
      const { timetable } = schedule;
      if (job === undefined) return dispatched.run({ ...due, timetable }, call);
      const ref = runtimeRefOf(instance, job.name);
      const runner = JobRunner.of(ref.current ?? (await ref.started(job.name)));
      return runner.runTick(job.settingsFor(instance), { ...due, timetable }, (each) => callForTick(jobs, each, call));
    };
    const onTimer = (...args: never[]): unknown =>
      schedule.fire((tick) => (tick === undefined ? method.apply(instance, args) : run({ tick }, args)));
    const declared = copySchedule(method, onTimer, numbered(label));
    if (declared === undefined) return undefined;
    const schedule: Schedule =
      declared.type === 'cron'
        ? new CronSchedule(registry, declared.name, declared.options)
        : new TimerSchedule(registry, declared.name, declared.type, declared.delay);
    onScheduled({ instance, label, job, schedule, run });
    return onTimer;
  });
}

export function callForTick(jobs: readonly Job[], run: ScheduledRun, call: () => unknown): unknown {
  return tickInProgress.run({ run, jobs: new Set(jobs) }, call);
}
